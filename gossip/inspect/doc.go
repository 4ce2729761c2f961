// Package inspect serves a live status page for a node and its cluster, and the same data as JSON. Mount [Handler]
// on a listener that only operators can reach:
//
//	operators := http.NewServeMux()
//	operators.Handle("/debug/gossip/", inspect.Handler(node.Gossip, &inspect.Options{Private: true}))
//	go http.ListenAndServe("127.0.0.1:9090", operators)
//
// The page opens with a one-line verdict on the health of the node and the cluster. Below the verdict it shows:
//
//   - a diagram of the cluster and a table of its members, with their metadata
//   - the events of the last hour, if [Options.History] is set
//   - the node's links, and any callbacks that are lagging
//   - the calls that the node has made and handled, by method, and the topics of events
//   - a searchable list of entries (called infos in the API)
//   - refused links and the counters of [gossip.Stats], each with an explanation
//
// The verdict reports a method as failing while at least 1% of its calls in the last minute have failed. Calls that
// were canceled or met a shutdown do not count as failed; see [calls.Counts].
//
// The verdict also warns of refused writes and events, pauses and a shortage of CPU, until a minute after the last
// occurrence.
//
// The page refreshes every second, or less often if responses are slow. Without JavaScript it shows a snapshot.
// A refresh leaves alone what the user has typed. If the node has stopped or does not respond, the page says so and turns gray.
//
// Select a node or an entry to see the route by which it reached this node. The route is animated each time the
// entry is written. A node knows only its own links and the peer that delivered each member's descriptor, so the
// diagram is usually incomplete. If several nodes run in one process, as in a demo, set [Options.Nodes]. The
// diagram then shows every link, and draws the sides of a partition next to each other. The verdict reports such a
// partition immediately, even if it cuts off only one node. A node forgets which peer has delivered an entry once their link
// closes, and the page then says that parts of the route are unknown.
//
// If nodes have zones (see [gossip.Config.Zone]), the diagram groups them by zone and draws the links between zones
// in another color.
//
// # Endpoints
//
// All paths are relative to the page. They work under any prefix, with or without [http.StripPrefix], and behind a
// reverse proxy.
//
//   - "./" is the page. It accepts the parameters of info.json and infos.json, and "member", a substring that
//     filters the member table. It lists application keys before system keys.
//   - "state.json" returns the verdict, the node's status, its links, the members, the events, the calls,
//     the topics and the counters. In a cluster of more than 64 members, it may truncate their metadata.
//   - "infos.json?q=text&after=key" returns up to 100 entries whose keys contain the text, in key order. The list
//     starts after the key given in "after", or at the first key if that parameter is absent.
//   - "info.json?key=key" returns one entry, with the details from [gossip.Gossip.Explain].
//
// Values that are text are shown as text. In a key, the page escapes the invisible characters that could make it look like
// another, except those that are part of an emoji or of a word's spelling, as in Persian.
// The info.json endpoint decodes the same values as
// [gossip.Gossip.GetInfosAsJSON]: descriptors, the system config, and key prefixes registered with
// [gossip.Key.ShowAsJSON].
//
// In the JSON, times are in RFC 3339 format and durations are in seconds. Future releases may add fields.
//
// # Security
//
// By default, the page shows entries to no client, wherever a request comes from. It shows them to the clients of a listener that
// [Options.Private] declares private, and to the requests that [Options.Allow] accepts. An operator reaches a listener on
// loopback from the node's machine, or through kubectl port-forward or an SSH tunnel. Do not set Private on a listener that
// also serves the public, even through a proxy.
//
// Any other client sees the verdict, the members with their names and addresses, the links, the calls and the counters. It
// sees no values and no metadata. It sees no keys either, because a key often contains a session token or the name of a user.
// For the same reason, key prefixes, the names of topics and callbacks, and the text of errors appear as "(hidden)". The
// endpoints infos.json and info.json answer such a client with status 403.
//
// Use [Options.HideValues] to hide values from all clients.
//
// The page is read-only unless [Options.Allow] is set. With Allow, it has forms to write and delete entries, and a
// button for each of [Options.Actions]. The node's own entries cannot be changed, except that the button Forget removes a
// member that has failed or is banned. Scripts can post the same forms:
//
//	curl -d key=flag:checkout -d value=on -d ttl=24h http://127.0.0.1:9090/debug/gossip/
//	curl -d delete=flag:checkout http://127.0.0.1:9090/debug/gossip/
//
// The response is a redirect once the node has accepted the change. If the node refuses it, for example because it is full, the
// response has status 422 and gives the reason.
//
// Cross-origin browser requests are rejected. Behind a reverse proxy, you may need to list the proxy's origin in
// [Options.TrustedOrigins]. A private page also checks the Host of each request. That stops DNS rebinding, in which a hostile
// site points one of its own host names at your server and so becomes same-origin. If the page does not require a login,
// therefore set Private together with Allow.
//
// # Cost
//
// The page costs nothing while it is not being viewed. The handler starts no goroutines and keeps no state between
// requests; only the optional [History] does. It computes one response at a time, and the size of a response is
// bounded regardless of what peers have written.
package inspect
