package grapevine

import (
	"net/http"
	"strings"
)

// ReadyHandler returns the readiness probe of n. It responds with status 200 if n.CheckReady returns nil, and
// otherwise with 503 and the reason. Start serving it in [Config.Setup], so that it can say why [Start] is waiting.
//
// It is also the operator's way out if the node waits for seeds that will not come back: a POST with the query
// "?bootstrap" calls [gossip.Gossip.Bootstrap], and responds with 202. That has no effect on a node that is ready, but
// do not let strangers reach a node that is not. The reason can also contain keys and the addresses of other nodes.
func ReadyHandler(n *Node) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		action, status := n.CheckReady, http.StatusOK
		if r.URL.Query().Has("bootstrap") {
			if r.Method != http.MethodPost {
				w.Header().Set("Allow", http.MethodPost)
				http.Error(w, "a bootstrap requires the method POST", http.StatusMethodNotAllowed)
				return
			}
			action, status = n.Bootstrap, http.StatusAccepted
		}
		w.Header().Set("Cache-Control", "no-store")
		if err := action(); err != nil {
			how := "bootstrap one of its nodes with POST " + r.URL.EscapedPath() + "?bootstrap"
			http.Error(w, strings.Replace(err.Error(), "bootstrap one of its nodes", how, 1), http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(status)
	})
}
