package grapevine

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/platform/localhttp"
)

// ReadyHandler returns the readiness probe of n. It responds with status 200 if n.CheckReady returns nil, and
// otherwise with 503 and the reason. Start serving it in [Config.Setup], so that it can say why [Start] is waiting.
//
// The handler also lets an operator end the wait for seeds that will not come back. A POST with the query
// "?bootstrap" or "?bootstrap=true" calls [gossip.Gossip.Bootstrap], and responds with 202. A request with
// "?bootstrap=false" is an ordinary probe. A value that [strconv.ParseBool] rejects gets status 400.
//
// A bootstrap can lose data, and the reason can name keys and other nodes, so only local requests get either. Any other
// request gets the same status for a probe, but no reason, and status 403 for a bootstrap. A request is local if it
// meets these conditions, which hold for curl on the node's machine, kubectl exec and kubectl port-forward:
//
//   - It arrives over a Unix socket, or over loopback with "localhost" or a loopback address as its Host.
//   - It shows no sign of a proxy: a header such as Forwarded, X-Forwarded-For or Via, or the protocol HTTP/1.0. A proxy
//     on the node's machine that leaves no such sign makes its clients local, so let it add X-Forwarded-For.
//   - No browser has sent it for a page of another origin; see [http.CrossOriginProtection].
//
// Some load balancers send requests to all servers if none is ready. Therefore also answer other requests with 503 while
// n.CheckReady fails, as the example does.
func ReadyHandler(n *Node) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		action, status := n.CheckReady, http.StatusOK
		notLocal := localhttp.Check(r)
		if query := r.URL.Query(); query.Has("bootstrap") {
			switch bootstrap, err := strconv.ParseBool(cmp.Or(query.Get("bootstrap"), "true")); {
			case err != nil:
				http.Error(w, "the value of bootstrap must be true or false", http.StatusBadRequest)
				return
			case bootstrap && r.Method != http.MethodPost:
				w.Header().Set("Allow", http.MethodPost)
				http.Error(w, "a bootstrap requires the method POST", http.StatusMethodNotAllowed)
				return
			case bootstrap && notLocal != nil:
				http.Error(w, fmt.Sprintf("bootstrap refused: %v; %s", notLocal, localhttp.Remedy), http.StatusForbidden)
				return
			case bootstrap:
				action, status = n.Bootstrap, http.StatusAccepted
			}
		}
		w.Header().Set("Cache-Control", "no-store")
		switch err := action(); {
		case err == nil:
			w.WriteHeader(status)
		case notLocal != nil:
			http.Error(w, fmt.Sprintf("%v: the reason is hidden, because %v; to see it, %s", gossip.ErrNotReady, notLocal, localhttp.Remedy),
				http.StatusServiceUnavailable)
		default:
			reason := err.Error()
			for _, advice := range []string{"bootstrap one of its nodes", "bootstrap this node"} {
				reason = strings.Replace(reason, advice, advice+" with POST "+r.URL.EscapedPath()+"?bootstrap", 1)
			}
			http.Error(w, reason, http.StatusServiceUnavailable)
		}
	})
}
