package api

import "encoding/json"

// Session is the first line of the response to a request that opens a session.
type Session struct {
	Session string `json:"session"` // the ID, which no other session or run of a daemon has
}

// Batch is the body of a request that changes the users of a session. The leaves are applied first.
type Batch struct {
	// Enter holds the values by room and user. A value must be a JSON string or null. It is decoded separately, so that
	// a bad value does not fail the batch.
	Enter map[string]map[string]json.RawMessage `json:"enter,omitempty"`
	Leave map[string][]string                   `json:"leave,omitempty"` // users by room
}

// BatchResult is the response to a [Batch]. Every change that it does not list as refused has been applied.
type BatchResult struct {
	Users   int                            `json:"users"`             // the number of the session's users after the batch
	Refused map[string]map[string]*Refusal `json:"refused,omitempty"` // by room and user
}

// A Refusal says why a user has not entered a room, or has kept the previous value.
type Refusal struct {
	Error string `json:"error"`
	Retry bool   `json:"retry,omitempty"` // the cause is a limit, so the same change may succeed later
}

// The kinds of [Presence] in a watch.
const (
	Joined  = "joined"
	Updated = "updated"
	Left    = "left"

	// Replayed is sent once, without a room or a user. A user whom the watch has not mentioned by then is not present.
	Replayed = "replayed"
)

// Presence describes a user in a room, or a change in a watch of rooms.
type Presence struct {
	Event    string `json:"event,omitempty"` // set only in watch streams
	Room     string `json:"room"`
	User     string `json:"user"`
	Text     string `json:"text,omitempty"` // the value, if it is valid UTF-8
	RawBytes []byte `json:"raw_bytes"`      // the value, encoded as base64 in JSON
}

// Room lists the users in a room.
type Room struct {
	// Settled is false while the daemon may be missing users because it, or their own daemon, has just restarted.
	Settled bool       `json:"settled"`
	Users   []Presence `json:"users"` // sorted by name
}

// Rooms lists the rooms that have users.
type Rooms struct {
	Settled bool       `json:"settled"` // see [Room]
	Rooms   []RoomSize `json:"rooms"`   // sorted by name
}

// RoomSize is the number of users in a room.
type RoomSize struct {
	Room  string `json:"room"`
	Users int    `json:"users"`
}
