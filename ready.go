package grapevine

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
)

// ReadyHandler returns the readiness probe of n. It responds with status 200 if n.CheckReady returns nil, and
// otherwise with 503 and the reason. Start serving it in [Config.Setup], so that it can say why [Start] is waiting.
//
// The handler also lets an operator end the wait for seeds that will not come back. A POST with the query
// "?bootstrap" or "?bootstrap=true" calls [gossip.Gossip.Bootstrap], and responds with 202. A request with
// "?bootstrap=false" is an ordinary probe. A value that [strconv.ParseBool] rejects gets status 400.
//
// Serve the handler on a private port. A bootstrap can lose data, and the reason can contain keys and the addresses
// of other nodes. A load balancer is no protection, because some send requests to all servers if none is ready.
// Because of those load balancers, also answer 503 on the public port while n.CheckReady fails, as the example
// does.
func ReadyHandler(n *Node) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		action, status := n.CheckReady, http.StatusOK
		if query := r.URL.Query(); query.Has("bootstrap") {
			switch bootstrap, err := strconv.ParseBool(cmp.Or(query.Get("bootstrap"), "true")); {
			case err != nil:
				http.Error(w, "the value of bootstrap must be true or false", http.StatusBadRequest)
				return
			case bootstrap && r.Method != http.MethodPost:
				w.Header().Set("Allow", http.MethodPost)
				http.Error(w, "a bootstrap requires the method POST", http.StatusMethodNotAllowed)
				return
			case bootstrap:
				action, status = n.Bootstrap, http.StatusAccepted
			}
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
