package inspect

import (
	"bytes"
	"encoding/hex"
	"html/template"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

var page = template.Must(template.New("page.html").Funcs(template.FuncMap{
	"ago": ago, "causeList": causeList, "count": count, "dump": hex.Dump, "label": label, "named": named,
	"plural": plural, "preformatted": preformatted, "seconds": seconds, "sentence": sentence, "short": short, "shortKey": shortKey,
	"size": size, "span": span, "stateLabel": stateLabel, "visible": visible,
}).ParseFS(assets, "page.html"))

// pageData is the input to the template page.html.
type pageData struct {
	State   state
	Diagram diagram
	Partial bool   // the diagram may be missing links between other nodes
	Error   string // why the submitted form failed, or "" if it did not

	Filter  string     // substring that filters the member table
	Members memberList // the members that match Filter

	Brief    bool       // true to omit the entries, because searching many of them is slow
	Infos    []infoList // two lists: application entries, then system entries
	Query    string     // substring that filters the keys in Infos
	After    string     // the key after which the current page of entries starts
	Key      string     // key of the selected entry, or "" if no entry is selected
	Info     *explanation
	Route    *route
	Selected *member // the selected member, or nil if Key is not a member's descriptor
	Meta     value   // the whole metadata of Selected
	Address  string  // relative URL of this page, with its parameters
	PageOf   func(gossip.NodeID) string

	Allowed       bool       // Options.Allow accepts this client
	PageActions   []Action   // actions shown once on the page
	MemberActions []Action   // actions shown for each member
	Outsiders     []nodeName // the nodes of Options.Nodes that are not members, and would otherwise have no MemberActions
	Edit          url.Values // values for the form that edits Info, or nil if it cannot be edited
	EditFailed    bool       // Edit is the form that the client posted, shown again after an error
	Submitted     url.Values // the form for a new entry that the client posted, shown again after an error
}

// page returns a function that renders the page. If errText is not empty, the page shows it as an error message.
// Because the returned functions run one at a time (see handler.respond), page calls Options.Nodes itself,
// so that a slow callback does not delay other requests. h must be a result of forClient.
func (h *handler) page(r *http.Request, errText string) func(*http.Request) ([]byte, error) {
	data := pageData{Error: errText, Allowed: h.isAllowed, PageOf: h.opts.PageOf}
	if data.PageOf == nil {
		data.PageOf = func(gossip.NodeID) string { return "" }
	}
	for _, a := range h.opts.Actions {
		switch {
		case data.Allowed && a.Each:
			data.MemberActions = append(data.MemberActions, a)
		case data.Allowed:
			data.PageActions = append(data.PageActions, a)
		}
	}
	nodes := h.nodes()
	return func(r *http.Request) ([]byte, error) {
		data.Query, data.After, data.Filter = r.FormValue("q"), r.FormValue("after"), r.FormValue("member")
		data.Key, data.Brief = r.FormValue("key"), r.FormValue("infos") == "no"
		if r.PostForm.Has("key") {
			data.Submitted = r.PostForm
		}
		data.Address = data.At()
		data.State = h.state(nodes)
		// The route of an entry would reveal that its key exists.
		if _, isMember := syskeys.ParseNode(data.Key, gossip.KeyNodeIDPrefix+":"); isMember || h.restriction == "" {
			data.Route = h.route(data.Key, data.State.Node.ID, nodes)
		}
		data.Diagram = draw(connect(&data.State, nodes), data.Route)
		data.Partial = nodes == nil && len(data.Diagram.Dots) > 2
		data.Members = data.State.Members.find(data.Filter)
		if len(data.MemberActions) > 0 {
			data.Outsiders = outsiders(nodes, data.State.Members.all)
		}
		for i, m := range data.State.Members.all {
			if gossip.MakeNodeIDKey(m.ID) == data.Key {
				data.Selected = &data.State.Members.all[i]
				data.Meta = h.meta(data.Selected, gossip.MaxMeta)
			}
		}
		if !data.Brief && h.restriction == "" {
			data.Infos = h.bothLists(data.Query, data.After)
			if e, err := h.explain(data.Key); err == nil {
				data.Info, data.Edit = &e, e.fields()
			}
			if r.PostForm.Has("value") && !r.PostForm.Has("key") {
				data.Edit, data.EditFailed = r.PostForm, true
			}
		}
		var b bytes.Buffer
		err := page.Execute(&b, &data)
		return b.Bytes(), err
	}
}

// nodes returns the result of Options.Nodes without nil elements. It returns nil only if Options.Nodes is not set.
func (h *handler) nodes() []*gossip.Gossip {
	if h.opts.Nodes == nil {
		return nil
	}
	return slices.DeleteFunc(append([]*gossip.Gossip{}, h.opts.Nodes()...), func(g *gossip.Gossip) bool { return g == nil })
}

// outsiders returns the nodes that are not on the member list, because they have left, were forgotten or have not joined.
func outsiders(nodes []*gossip.Gossip, members []member) (all []nodeName) {
	isListed := map[gossip.NodeID]bool{0: true}
	for _, m := range members {
		isListed[m.ID] = true
	}
	for _, g := range nodes {
		if id := g.GetNodeID(); !isListed[id] && len(all) < maxMembers {
			isListed[id] = true
			all = append(all, nodeName{id, g.NodeName(id)})
		}
	}
	return all
}

// bothLists returns a page of application entries and a page of system entries. lastKey is the last key of the previous
// page. If it is a system key, the system list continues from there and the application list is empty. Otherwise the
// application list continues from there, and the system list starts at its first key.
func (h *handler) bothLists(query, lastKey string) []infoList {
	program := infoList{List: []info{}}
	if isSystemKey(lastKey) {
		return []infoList{program, h.search(query, lastKey, isSystemKey, systemKeys[:]...)}
	}
	return []infoList{h.search(query, lastKey, isApplicationKey, ""), h.search(query, "", isSystemKey, systemKeys[:]...)}
}

// CanWrite reports whether the client may write entries, and the node can still accept them.
func (d *pageData) CanWrite() bool { return d.Allowed && !d.State.Node.Stopped && !d.State.Node.Left }

// CanChange reports whether the page offers to edit and delete the selected entry.
func (d *pageData) CanChange() bool { return d.CanWrite() && !syskeys.IsOwn(d.Key) }

// SystemFound reports whether any system key matches the search.
func (d *pageData) SystemFound() bool { return len(d.Infos[1].List) > 0 }

// SystemOpen reports whether the list of system keys is initially expanded.
func (d *pageData) SystemOpen() bool {
	return isSystemKey(d.After) || strings.TrimSpace(d.Query) != "" && len(d.Infos[0].List) == 0
}

// At returns the relative URL of this page with some query parameters replaced. The arguments alternate between
// parameter names and values.
func (d *pageData) At(changes ...string) string {
	to := url.Values{"q": {d.Query}, "after": {d.After}, "key": {d.Key}, "member": {d.Filter}}
	for i := 0; i < len(changes); i += 2 {
		to.Set(changes[i], changes[i+1])
	}
	maps.DeleteFunc(to, func(_ string, v []string) bool { return v[0] == "" })
	return "./?" + to.Encode()
}
