package main

import (
	"embed"
	"encoding/json"
	"io/fs"
	"log/slog"
	"net/http"
	"unicode/utf8"

	"github.com/centrifugal/centrifuge"
)

// The longest name of a user and text of a message, in characters. static/index.html repeats them.
const (
	maxName = 40
	maxText = 2000
)

//go:embed static
var static embed.FS

// A message is the data of a publication.
type message struct {
	Text string `json:"text"`
}

// newChat returns a centrifuge node on which anyone may join any room. Nothing in this file depends on the engine.
func newChat() (*centrifuge.Node, error) {
	cf, err := centrifuge.New(centrifuge.Config{
		LogLevel:   centrifuge.LogLevelWarn,
		LogHandler: func(e centrifuge.LogEntry) { slog.Warn(e.Message, "fields", e.Fields) },
	})
	if err != nil {
		return nil, err
	}
	cf.OnConnect(func(client *centrifuge.Client) {
		client.OnSubscribe(func(_ centrifuge.SubscribeEvent, reply centrifuge.SubscribeCallback) {
			options := centrifuge.SubscribeOptions{EmitPresence: true, EmitJoinLeave: true, PushJoinLeave: true}
			reply(centrifuge.SubscribeReply{Options: options}, nil)
		})
		client.OnPublish(func(e centrifuge.PublishEvent, reply centrifuge.PublishCallback) {
			options := centrifuge.PublishOptions{ClientInfo: e.ClientInfo}
			reply(centrifuge.PublishReply{Options: options}, checkMessage(client, e))
		})
		client.OnPresence(func(e centrifuge.PresenceEvent, reply centrifuge.PresenceCallback) {
			reply(centrifuge.PresenceReply{}, checkInRoom(client, e.Channel))
		})
	})
	return cf, nil
}

func checkInRoom(client *centrifuge.Client, room string) error {
	if !client.IsSubscribed(room) {
		return centrifuge.ErrorPermissionDenied
	}
	return nil
}

// checkMessage refuses anything but a message. Data that is not JSON would make centrifuge disconnect every browser in the room.
func checkMessage(client *centrifuge.Client, e centrifuge.PublishEvent) error {
	var m message
	if json.Unmarshal(e.Data, &m) != nil || !utf8.Valid(e.Data) || !isText(m.Text, maxText) {
		return centrifuge.ErrorBadRequest
	}
	return checkInRoom(client, e.Channel)
}

// isText reports whether s consists of 1 to limit characters.
func isText(s string, limit int) bool {
	return s != "" && utf8.ValidString(s) && utf8.RuneCountInString(s) <= limit
}

// routes serves the page, and the WebSocket at /ws?name=NAME.
func routes(cf *centrifuge.Node) http.Handler {
	sockets := centrifuge.NewWebsocketHandler(cf, centrifuge.WebsocketConfig{})
	files, _ := fs.Sub(static, "static") // The name is valid.

	mux := http.NewServeMux()
	mux.HandleFunc("GET /ws", func(w http.ResponseWriter, r *http.Request) {
		name := r.URL.Query().Get("name") // A real service authenticates the user here.
		if !isText(name, maxName) {
			http.Error(w, "the name is missing, invalid or too long", http.StatusBadRequest)
			return
		}
		ctx := centrifuge.SetCredentials(r.Context(), &centrifuge.Credentials{UserID: name})
		sockets.ServeHTTP(w, r.WithContext(ctx))
	})
	mux.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'")
		http.FileServerFS(files).ServeHTTP(w, r)
	})
	return mux
}
