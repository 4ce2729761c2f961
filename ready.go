package grapevine

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/platform/privatehttp"
)

// ReadyHandler returns the readiness probe of n. It responds with status 200 if n.CheckReady returns nil, and otherwise
// with 503. It reveals nothing else and changes nothing, so it may be served on a public port. A request for a bootstrap
// gets status 403; see [OperatorHandler].
//
// Some load balancers send requests to all servers if none is ready. Therefore also answer other requests with 503 while
// n.CheckReady fails, as the example of OperatorHandler does.
func ReadyHandler(n *Node) http.Handler {
	const remedy = "serve grapevine.OperatorHandler(node) on a listener that only operators can reach, and send the request there"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		switch bootstrap, err := asksForBootstrap(r); {
		case bootstrap || err != nil:
			http.Error(w, "the readiness probe does not bootstrap a node: "+remedy, http.StatusForbidden)
		case n.CheckReady() != nil:
			http.Error(w, fmt.Sprintf("%v: for the reason, read the node's log, or %s", gossip.ErrNotReady, remedy),
				http.StatusServiceUnavailable)
		}
	})
}

// OperatorHandler returns a handler that tells operators why n is not ready, and lets them end the wait. Start serving it
// in [Config.Setup], so that it works while [Start] is waiting.
//
// Serve it only on a private listener: one that only operators can reach, such as "127.0.0.1:9090", and to which no proxy
// forwards the requests of others. The handler has no authentication, a bootstrap can lose data, and the reason can name keys
// and other nodes. For a public port, use [ReadyHandler].
//
// The handler responds with status 200 if n.CheckReady returns nil, and otherwise with 503 and the reason. A POST with the
// query "?bootstrap" or "?bootstrap=true" calls [gossip.Gossip.Bootstrap], and responds with 202. A request with
// "?bootstrap=false" only asks for the reason. A value that [strconv.ParseBool] rejects gets status 400.
//
// So that no site can use an operator's browser, a request gets status 403 if it comes from a page of another origin, or if
// its Host is not "localhost", a loopback address or the IP address of the listener. Any Host will do on a Unix socket, and
// so will the URL of a server from [net/http/httptest.NewTestServer].
func OperatorHandler(n *Node) http.Handler {
	var guard privatehttp.Guard
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if err := guard.Check(r); err != nil {
			http.Error(w, fmt.Sprintf("request refused, because %v: send it directly to localhost or to the listener's IP address", err),
				http.StatusForbidden)
			return
		}
		action, status := n.CheckReady, http.StatusOK
		switch bootstrap, err := asksForBootstrap(r); {
		case err != nil:
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		case bootstrap && r.Method != http.MethodPost:
			w.Header().Set("Allow", http.MethodPost)
			http.Error(w, "a bootstrap requires the method POST", http.StatusMethodNotAllowed)
			return
		case bootstrap:
			action, status = n.Bootstrap, http.StatusAccepted
		}
		if err := action(); err != nil {
			reason := err.Error()
			if errors.Is(err, seeds.ErrWaivable) {
				reason += fmt.Sprintf(" (to bootstrap as a last resort, send POST %s?bootstrap)", r.URL.EscapedPath())
			}
			http.Error(w, reason, http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(status)
	})
}

// asksForBootstrap returns the value of the query parameter "bootstrap", which is true if the parameter is empty.
func asksForBootstrap(r *http.Request) (bool, error) {
	query := r.URL.Query()
	if !query.Has("bootstrap") {
		return false, nil
	}
	bootstrap, err := strconv.ParseBool(cmp.Or(query.Get("bootstrap"), "true"))
	if err != nil {
		return false, errors.New("the value of bootstrap must be true or false")
	}
	return bootstrap, nil
}
