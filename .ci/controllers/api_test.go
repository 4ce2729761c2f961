package controllers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
)

// The following types have those fields of the Kubernetes API that the test reads.

type metadata struct {
	Name, UID                  string
	Labels                     map[string]string
	DeletionTimestamp          string
	DeletionGracePeriodSeconds int
}

type pod struct {
	Metadata metadata
	Spec     struct {
		NodeName                   string
		SecurityContext            struct{ RunAsUser, FSGroup int }
		InitContainers, Containers []container
		Volumes                    []struct {
			Name                  string
			EmptyDir, Secret      *struct{}
			PersistentVolumeClaim *struct{ ClaimName string }
		}
	}
	Status struct {
		PodIP             string
		Conditions        []condition
		ContainerStatuses []struct {
			RestartCount int
			State        struct {
				Running *struct{}
				Waiting struct{ Reason string }
			}
		}
	}
}

type condition struct{ Type, Status string }

type container struct {
	Name, Image   string
	Command, Args []string
	Env           []struct {
		Name, Value string
		ValueFrom   *struct {
			FieldRef     struct{ FieldPath string }
			SecretKeyRef *struct{ Key string }
		}
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts                                []struct{ Name, MountPath string }
	ReadinessProbe, LivenessProbe, StartupProbe *probe
	Lifecycle                                   struct {
		PreStop *struct{ Sleep *struct{ Seconds int } }
	}
}

type probe struct {
	HTTPGet *struct {
		Path string
		Port any // a name or a number
	}
	InitialDelaySeconds, PeriodSeconds, TimeoutSeconds, SuccessThreshold, FailureThreshold int
}

type endpointSlice struct {
	Metadata  metadata
	Endpoints []struct {
		Addresses  []string
		Conditions struct{ Ready bool }
	}
}

func (p pod) isTerminating() bool { return p.Metadata.DeletionTimestamp != "" }

func (p pod) isReady() bool { return slices.Contains(p.Status.Conditions, condition{"Ready", "True"}) }

// isAvailable reports whether the controllers count p as a working replica.
func (p pod) isAvailable() bool { return p.isReady() && !p.isTerminating() }

// state returns "Running", or the reason for which the container of p is not running.
func (p pod) state() string {
	switch all := p.Status.ContainerStatuses; {
	case len(all) == 0:
		return "Pending"
	case all[0].State.Running != nil:
		return "Running"
	default:
		return all[0].State.Waiting.Reason
	}
}

func (p pod) String() string {
	return fmt.Sprintf("{%s %s %s ip=%s available=%t terminating=%t}",
		p.Metadata.Name, p.Spec.Containers[0].Image, p.state(), p.Status.PodIP, p.isAvailable(), p.isTerminating())
}

// A statusError is an HTTP response that reports a failure.
type statusError struct {
	code int
	body string
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.body) }

// hasStatus reports whether err is a response with one of the given status codes.
func hasStatus(err error, codes ...int) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && slices.Contains(codes, e.code)
}

// fetch sends a request, and returns the body of a successful response.
func fetch(client *http.Client, method, url, body string) (string, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusBadRequest {
		return "", fmt.Errorf("%s %s: %w", method, url, &statusError{resp.StatusCode, strings.TrimSpace(string(text))})
	}
	return strings.TrimSpace(string(text)), err
}

// An apiClient sends requests to the API server. It is safe for concurrent use.
type apiClient struct {
	token string
	next  http.RoundTripper
}

func newAPIClient(certFile, token string) (*apiClient, error) {
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	return &apiClient{token, &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}, nil
}

// RoundTrip adds the headers that the API server requires.
func (a *apiClient) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+a.token)
	req.Header.Set("Content-Type", "application/json")
	if req.Method == "PATCH" {
		req.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	return a.next.RoundTrip(req)
}

// do sends a request with a JSON body, and discards the response.
func (a *apiClient) do(method, path, body string) error {
	_, err := fetch(&http.Client{Transport: a, Timeout: patience}, method, apiURL+path, body)
	return err
}

// watch calls changed, on another goroutine, for each existing object at path and for each change until the test ends.
func watch[T any](t *testing.T, a *apiClient, path string, changed func(object T, exists bool)) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	follow := func() error {
		// Version 0 accepts the state of the server's cache. Waiting for the latest state can time out with etcd 3.4.
		req, err := http.NewRequestWithContext(ctx, "GET", apiURL+path+"?watch=true&resourceVersion=0", nil)
		if err != nil {
			return err
		}
		resp, err := a.RoundTrip(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		for events := json.NewDecoder(resp.Body); ; {
			var event struct {
				Type   string
				Object json.RawMessage
			}
			if err := events.Decode(&event); err != nil {
				return err
			}
			if event.Type == "" || event.Type == "ERROR" {
				return &statusError{resp.StatusCode, string(event.Object)}
			}
			var object T
			if err := json.Unmarshal(event.Object, &object); err != nil {
				return err
			}
			changed(object, event.Type != "DELETED")
		}
	}
	go func() {
		defer close(done)
		err := follow()
		if ctx.Err() == nil {
			t.Errorf("watch %s: %v", path, err)
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
}
