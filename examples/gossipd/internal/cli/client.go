package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
)

var (
	errNoResponse = errors.New("no gossipd answers")
	errStopped    = errors.New("gossipd has stopped")
	errOldDaemon  = errors.New("the running gossipd is older than this command or option: restart it")
)

type client struct {
	address *string       // its address, once flags are parsed
	json    bool          // print JSON
	timeout time.Duration // how long gossipd may take to begin an answer, besides what the request asks for
}

// ask calls each with every JSON value of the response to a GET.
func getJSON[T any](ctx context.Context, c *client, path string, query url.Values, each func(T) error) error {
	resp, err := c.call(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for values := json.NewDecoder(resp.Body); ; {
		var v T
		switch err := values.Decode(&v); {
		case err == io.EOF:
			return nil
		case err != nil:
			return fmt.Errorf("%w: %w", errStopped, err)
		}
		if err := each(v); err != nil {
			return err
		}
	}
}

// infos calls each with every info of a list, which may be larger than the memory.
func (c *client) infos(ctx context.Context, query url.Values, each func(api.Info)) error {
	resp, err := c.call(ctx, http.MethodGet, "/v1/infos", query, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	list := json.NewDecoder(resp.Body)
	for _, err = list.Token(); err == nil && list.More(); { // behind the bracket
		var i api.Info
		if err = list.Decode(&i); err == nil {
			each(i)
		}
	}
	if err == nil {
		_, err = list.Token()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errStopped, err)
	}
	return nil
}

// do sends a request and ignores the body of the response.
func (c *client) do(ctx context.Context, method, path string, query url.Values, body io.Reader) error {
	resp, err := c.call(ctx, method, path, query, body)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// ackFlags are the flags with which put and delete request acknowledgements.
type ackFlags struct {
	stored, timeout time.Duration
	replicas        config.Count
}

// write changes a key, or deletes several and returns their number. It returns an error unless the response
// confirms the requested acknowledgements.
func (c *client) write(
	ctx context.Context, method, path string, query url.Values, body io.Reader, want ackFlags,
) (deleted int, err error) {
	if want.replicas < 0 {
		return 0, fmt.Errorf("invalid --replicas %d: specify a number of peers, such as 2", want.replicas)
	}
	if want.stored != 0 {
		query.Set("stored", want.stored.String())
	}
	if want.replicas != 0 {
		query.Set("replicas", want.replicas.String())
	}
	if want.timeout != 0 {
		query.Set("timeout", want.timeout.String())
	}
	resp, err := c.call(ctx, method, path, query, body)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	var d api.Deletion
	if err := json.NewDecoder(resp.Body).Decode(&d); err != nil {
		return 0, fmt.Errorf("%w: %w", errStopped, err)
	}
	if want.stored != 0 && !d.Stored {
		return 0, fmt.Errorf("%w. The write counts, but may not be on disk yet", errOldDaemon)
	}
	if d.Replicas < int(want.replicas) {
		return 0, fmt.Errorf("%w. It accepted the write, but did not wait for replicas", errOldDaemon)
	}
	return d.Deleted, nil
}

// call sends a request and returns the response, or an error if its status is not 200. The caller
// closes its body.
func (c *client) call(ctx context.Context, method, path string, query url.Values, body io.Reader) (*http.Response, error) {
	target := api.FindAddress(*c.address, "/run/user")
	network, address, err := api.SplitAddress(target)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+api.Host+path+"?"+query.Encode(), body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "gossipd") // see fail
	patience := c.timeout
	for _, name := range []string{"wait", "stored", "timeout"} {
		d, _ := api.DurationParam(query, name)
		patience += d
	}
	if method != http.MethodGet && (path == "/v1/infos" || path == "/v1/backup") {
		patience = 0 // without end: there may be any number of keys
	}
	h := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, ResponseHeaderTimeout: patience,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}}
	resp, err := h.Do(req)
	if err != nil {
		var cause *url.Error // repeats the request
		if errors.As(err, &cause) {
			err = cause.Err
		}
		if errors.As(err, new(*fs.PathError)) { // of the body
			return nil, err
		}
		advice := `start "gossipd run", or give its --api`
		if errors.Is(err, fs.ErrPermission) {
			advice = "call it as the user who runs gossipd, or start that with --api-group"
		} else if errors.Is(err, context.DeadlineExceeded) {
			advice = "it hangs: see its log, or restart it"
		}
		return nil, fmt.Errorf("%w at %s: %w: %s", errNoResponse, target, err, advice)
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<16))
	if err != nil {
		return nil, err
	}
	switch {
	case resp.StatusCode == http.StatusNotFound && query.Has("key"):
		return nil, fmt.Errorf("%w: %s: \"gossipd list\" shows all", api.ErrNotFound, api.Printable(query.Get("key")))
	case resp.StatusCode == http.StatusNotFound, resp.StatusCode == http.StatusMethodNotAllowed:
		return nil, errOldDaemon // this gossipd has no such path
	}
	var f api.Failure
	if json.Unmarshal(text, &f) != nil { // older ones answer with text
		f.Error = strings.TrimSpace(string(text))
	}
	return nil, errors.New(f.Error)
}

// ready returns the status of the node once it is ready, or after wait. Until then, gossipd may
// still be starting.
func (c *client) ready(ctx context.Context, wait time.Duration) (s api.Status, err error) {
	end := time.Now().Add(max(0, wait))
	ctx, cancel := context.WithDeadline(ctx, end.Add(5*time.Second)) // a gossipd that does not answer is not ready
	defer cancel()
	for {
		query := url.Values{"wait": {max(0, time.Until(end)).String()}}
		err = getJSON(ctx, c, "/v1/status", query, func(got api.Status) error { s = got; return nil })
		if !errors.Is(err, errNoResponse) || time.Until(end) <= 0 {
			return s, err
		}
		select {
		case <-ctx.Done():
			return s, err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (c *client) completeKey(cmd *cobra.Command, args []string, prefix string) (keys []string, _ cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	query := url.Values{"prefix": {prefix}}
	if err := c.infos(cmd.Context(), query, func(i api.Info) { keys = append(keys, i.Key) }); err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return keys, cobra.ShellCompDirectiveNoFileComp
}
