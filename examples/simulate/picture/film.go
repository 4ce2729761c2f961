// Package picture visualizes a simulated cluster. [Overlay] draws its links and one broadcast tree as an SVG image.
// [Record] and [Page] produce a web page that animates how the cluster forms, spreads updates and recovers from
// faults.
package picture

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Options configures the cluster that [Record] simulates. Latency, Jitter and MaxPeers have the same meaning as in
// sim.Options.
type Options struct {
	Nodes    int           // Number of nodes, from MinFilm to MaxFilm.
	Seed     uint64        // Seed for all randomness.
	Latency  time.Duration // One-way link latency. Zero means 10 ms.
	Jitter   float64       // Maximum deviation from Latency, as a fraction of it.
	Dial     float64       // Extra time to open a connection, in multiples of Latency.
	MaxPeers int           // Limit on a node's outbound links, and separately on its inbound links.

	event func(sim.Event)          // Test hook that is called for each event.
	scene func(*sim.Swarm, *Scene) // Test hook that is called after each scene is recorded.
}

// The allowed range of [Options.Nodes].
const (
	MinFilm = 5   // Smaller clusters are too trivial to show the protocol.
	MaxFilm = 100 // Larger clusters do not fit on a screen.
)

// Film is a recorded simulation that [Page] can animate. All times are in microseconds.
type Film struct {
	Nodes   int      `json:"nodes"`       // Number of nodes.
	Seed    uint64   `json:"seed,string"` // Seed of the simulation.
	Latency int64    `json:"latency"`     // Mean one-way link latency.
	Ring    []Place  `json:"ring"`        // Each node's position on the unit circle.
	Halves  []Place  `json:"two"`         // Each node's position during the partition, on one of two smaller circles.
	Left    []bool   `json:"left"`        // Whether each node is on the left side of the partition.
	Parts   []string `json:"parts"`       // Names of the kinds of content in a frame, one per bit of the mask in Scene.Frames, lowest bit first.
	Scenes  []*Scene `json:"scenes"`      // The scenes, in playing order.
}

// Place is a position in the drawing, with x increasing to the right and y downward.
type Place [2]float64

// Scene is one part of a Film. Its times are in microseconds, relative to the scene's main event, such as a write,
// a crash or a partition.
type Scene struct {
	Name  string   `json:"name"`  // Title.
	About string   `json:"about"` // A short explanation for the viewer.
	From  int64    `json:"from"`  // Start time.
	To    int64    `json:"to"`    // End time.
	Zero  int64    `json:"zero"`  // The scene's time 0, measured from the start of the simulation.
	Play  int64    `json:"play"`  // Real time that playback should take.
	Split bool     `json:"split"` // Whether nodes are drawn at Film.Halves instead of Film.Ring.
	Cut   [2]int64 `json:"cut"`   // Start and end of the partition. They are equal if there is none.
	// Updates lists the writes whose spread the scene shows. If it is empty, the scene instead shows the spread of
	// the node descriptors, through which nodes discover each other.
	Updates []Update `json:"updates"`
	// Learned has an element for each time that a node receives a write. The columns are the index in Updates (-1
	// for a node descriptor), the node, the time and the hop count.
	Learned [][4]int `json:"learned"`
	Up      [][2]int `json:"up"`    // Node starts: node, time.
	Down    [][2]int `json:"down"`  // Node crashes: node, time.
	Links   [][4]int `json:"links"` // Links: the two nodes, time opened, time closed.
	// Frames lists the frames (messages) other than pings. The columns are the sender, the receiver, the time sent,
	// the time received, and a bit mask of the contents (see Film.Parts), which is -1 for a lost frame.
	Frames [][5]int `json:"frames"`
	Notes  []Note   `json:"notes"` // Captions, sorted by time.
}

// Update is a write whose spread through the cluster a scene shows.
type Update struct {
	Node  int    `json:"node"` // The node that makes the write.
	At    int64  `json:"at"`   // Time of the write.
	Name  string `json:"name"` // Label for the viewer.
	write int    // The simulator's number for the write, as in sim.Event.Write.
}

// Note is a caption for an event in a scene.
type Note struct {
	At   int64  `json:"at"`   // Time of the event.
	Text string `json:"text"` // A short description.
}

// Record simulates a cluster and records it as a Film. The same options always produce the same Film.
func Record(o Options) (*Film, error) {
	if o.Nodes < MinFilm || o.Nodes > MaxFilm {
		return nil, fmt.Errorf("picture: cannot animate %d nodes: a page supports %d to %d", o.Nodes, MinFilm, MaxFilm)
	}
	o.Latency = cmp.Or(o.Latency, 10*time.Millisecond)
	d := &director{film: &Film{Nodes: o.Nodes, Seed: o.Seed, Latency: o.Latency.Microseconds()},
		rec: recorder{opened: map[int]int{}, flying: map[way][]int{}}}
	d.onScene = o.scene
	d.s = sim.New(sim.Options{
		Nodes: o.Nodes, Seed: o.Seed, Latency: o.Latency, Jitter: o.Jitter, MaxPeers: o.MaxPeers,
		DialLatency: time.Duration(o.Dial * float64(o.Latency)), Sentinel: 10 * time.Second,
		OnEvent: func(e sim.Event) {
			d.rec.event(e)
			if o.event != nil {
				o.event(e)
			}
		},
	})
	d.layout()
	for _, scene := range []func(){d.assemble, d.spread, d.crash, d.cut, d.heal} {
		scene()
		if d.err != nil || d.s.Err() != nil {
			return nil, fmt.Errorf("picture: %w", errors.Join(d.err, d.s.Err()))
		}
	}
	return d.film, nil
}
