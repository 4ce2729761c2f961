package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// A responseError is an error response of the daemon, or a refusal by a proxy in front of it.
type responseError struct {
	body    api.Failure
	status  int
	isProxy bool // the response is not from the daemon
}

func (e responseError) Error() string { return e.body.Error }

// daemonFailure decodes text, which is the body of the error response resp. It reports false if the response comes
// from a proxy instead of the daemon.
func daemonFailure(resp *http.Response, text []byte) (f api.Failure, ok bool) {
	path := resp.Request.URL.Path
	isJSON := json.Unmarshal(text, &f) == nil && f.Error != ""
	switch {
	case isJSON && resp.StatusCode == http.StatusServiceUnavailable && strings.HasPrefix(f.Error, api.TooManyConnections):
		return f, true
	case resp.StatusCode == http.StatusBadGateway, resp.StatusCode == http.StatusGatewayTimeout,
		resp.StatusCode == http.StatusServiceUnavailable && path == "/v1/status":
		return f, false // gossipd sends no other such response
	}
	return f, isJSON
}

// proxyError returns the error for the response resp from the proxy at the address target. The argument text is the
// body of the response.
func proxyError(target string, resp *http.Response, text []byte) error {
	answer := strings.TrimSpace(fmt.Sprint(resp.StatusCode, " ", http.StatusText(resp.StatusCode)))
	// A short text, such as Envoy's "no healthy upstream", is worth showing. An HTML page only repeats the status.
	if why := strings.TrimSpace(string(text)); why != "" && why != answer && len(why) <= 200 && !strings.ContainsAny(why, "<\n") {
		answer += " (" + api.Printable(why) + ")"
	}
	advice := "check --api, and the settings of any proxy"
	switch status := resp.StatusCode; {
	case status >= http.StatusInternalServerError, status == http.StatusRequestTimeout, status == http.StatusTooManyRequests:
		return fmt.Errorf("%w behind the proxy at %s: %s", errNoResponse, target, answer)
	case status == http.StatusRequestEntityTooLarge:
		advice = "raise the proxy's limit on a request's body, which is client_max_body_size in nginx"
	case status == http.StatusRequestURITooLong, status == http.StatusRequestHeaderFieldsTooLarge:
		advice = "raise the proxy's limit on a request's headers, which is large_client_header_buffers in nginx"
	}
	return responseError{
		api.Failure{Error: fmt.Sprintf("the server at %s refused the request with status %s: %s", target, answer, advice)},
		resp.StatusCode, true,
	}
}
