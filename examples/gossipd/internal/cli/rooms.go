package cli

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// roomRetryInterval is the time between two attempts of "gossipd room --reconnect".
const roomRetryInterval = 200 * time.Millisecond

func roomCommand(c *client) *cobra.Command {
	var watch, reconnect bool
	cmd := &cobra.Command{
		Use:   "room [ROOM]",
		Short: "List the rooms or the users in a room, or follow their joins and leaves",
		Long: `List the users in ROOM with their values. Without ROOM, list the rooms with their numbers of users. Users enter
rooms through a session of the control API, or through package presence in a Go program. Until the rooms are settled, as
after a restart, users may be missing. The command then warns, and --json has "settled": false.

--watch prints "joined" for each user who is present, and then each change: joined, updated or left. Without ROOM, it
follows all rooms. It exits with status 1 when it loses the daemon. With --reconnect, it instead waits for the daemon, and
reports what changed in between. A restarted daemon waits for its --restart-delay before it takes a missing user to have left.`,
		Example: `  gossipd room lobby
  gossipd room --watch --reconnect --json`,
		Args: args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch query := (url.Values{"room": args}); {
			case len(args) > 0 && args[0] == "":
				return errors.New("the name of the room is empty: omit it for all rooms")
			case reconnect && !watch:
				return errors.New("--reconnect requires --watch")
			case watch:
				return c.watchRooms(cmd, query, reconnect)
			case len(args) == 0:
				return listRooms(cmd, c, "/v1/rooms", nil, printRooms, func(r api.Rooms) bool { return r.Settled })
			default:
				return listRooms(cmd, c, "/v1/room", query, printRoom, func(r api.Room) bool { return r.Settled })
			}
		},
	}
	cmd.Flags().BoolVar(&watch, "watch", false, "print the users, and then each join, leave and new value")
	cmd.Flags().BoolVar(&reconnect, "reconnect", false, "with --watch, resume after the daemon has restarted")
	return cmd
}

// listRooms is like show, but warns if the node may be missing users.
func listRooms[T any](
	cmd *cobra.Command, c *client, path string, query url.Values, print func(io.Writer, T), isSettled func(T) bool,
) error {
	return getJSON(cmd.Context(), c, path, query, func(listing T) error {
		if !isSettled(listing) {
			cmd.PrintErrln("gossipd: users may be missing: the rooms are not settled, because the daemon is still waiting for gateways to return")
		}
		return output(cmd, c, listing, print)
	})
}

// watchRooms prints the changes to the rooms that query selects. It returns nil if the user interrupts the command.
func (c *client) watchRooms(cmd *cobra.Command, query url.Values, reconnect bool) error {
	ctx := cmd.Context()
	f := roomFollower{
		known:  make(map[seat][sha256.Size]byte),
		report: func(p api.Presence) error { return output(cmd, c, p, printPresence) },
	}
	for wasConnected := false; ; {
		resp, err := c.call(ctx, http.MethodGet, "/v1/watch-rooms", query, nil)
		isConnected := err == nil
		if isConnected {
			wasConnected = true
			f.unconfirmed = maps.Clone(f.known)
			err = decodeAll(resp, f.apply)
		}

		refusal, isRefused := errors.AsType[responseError](err)
		isTemporary := err == nil || errors.Is(err, errStopped) || errors.Is(err, errNoResponse) ||
			isRefused && refusal.status == http.StatusServiceUnavailable
		if ctx.Err() != nil || !reconnect || !wasConnected || !isTemporary {
			return endOfStream(cmd, err)
		}
		if isConnected {
			cmd.PrintErrln("gossipd: the watch was interrupted, and will resume when the daemon responds. " +
				"Users who leave in between are reported once the daemon is ready and its rooms are settled")
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(roomRetryInterval):
		}
	}
}

// A seat is a user in a room.
type seat struct{ room, user string }

// A roomFollower turns the streams of successive connections into one series of changes.
type roomFollower struct {
	known       map[seat][sha256.Size]byte // hash of the last reported value of each user who is present
	unconfirmed map[seat][sha256.Size]byte // the part of known that the current connection has not mentioned
	report      func(api.Presence) error
}

// apply reports what a line of the stream changes.
func (f *roomFollower) apply(p api.Presence) error {
	if p.Event == api.Replayed {
		byName := func(a, b seat) int { return cmp.Or(cmp.Compare(a.room, b.room), cmp.Compare(a.user, b.user)) }
		for _, s := range slices.SortedFunc(maps.Keys(f.unconfirmed), byName) {
			if err := f.apply(api.Presence{Event: api.Left, Room: s.room, User: s.user}); err != nil {
				return err
			}
		}
		return nil
	}

	s := seat{p.Room, p.User}
	before, wasKnown := f.unconfirmed[s]
	delete(f.unconfirmed, s)
	if p.Event == api.Left {
		delete(f.known, s)
		return f.report(p)
	}

	f.known[s] = sha256.Sum256(p.RawBytes)
	if wasKnown {
		if before == f.known[s] {
			return nil
		}
		p.Event = api.Updated
	}
	return f.report(p)
}

func printRooms(w io.Writer, list api.Rooms) {
	rows := [][]string{{"ROOM", "USERS"}}
	for _, r := range list.Rooms {
		rows = append(rows, []string{word(r.Room), strconv.Itoa(r.Users)})
	}
	printTable(w, rows)
}

func printRoom(w io.Writer, room api.Room) {
	rows := [][]string{{"USER", "VALUE"}}
	for _, p := range room.Users {
		rows = append(rows, []string{word(p.User), abbreviate(p.RawBytes)})
	}
	printTable(w, rows)
}

func printPresence(w io.Writer, p api.Presence) {
	fmt.Fprintf(w, "%s %s %s", p.Event, word(p.Room), word(p.User))
	if p.Event != api.Left && len(p.RawBytes) > 0 {
		fmt.Fprintf(w, " = %s", abbreviate(p.RawBytes))
	}
	fmt.Fprintln(w)
}

// word is like [api.Printable], but also quotes a name that could be taken for several words.
func word(name string) string {
	if strings.ContainsAny(name, ` "`) {
		return strconv.Quote(name)
	}
	return api.Printable(name)
}
