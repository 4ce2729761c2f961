package controllers

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// A workload is a program and its manifest.
type workload struct {
	name        string
	manifest    string // the path of the file
	object      string // the name of its controller's object for kubectl
	image       string
	choice      string // the flag that chooses availability, which the manifest has in a comment
	reasonPort  string // the port, after a colon, at which a waiting pod gives its reason
	reasonPath  string // the path of that request
	reason      string // a part of the response
	hasStore    bool   // whether the data survives the loss of all processes
	hasDatabase bool   // whether the pods keep that data in PostgreSQL instead of on volumes
	hasSurge    bool   // whether an update starts a new pod before it stops an old one
	hasPreStop  bool   // whether a load balancer has time to stop sending requests to a terminating pod

	// write makes write number n through a pod.
	write func(c *cluster, to pod, n int) error
	// verify checks that a pod has the acknowledged writes. Up to inDoubt others may have taken effect too.
	verify func(c *cluster, at pod, acknowledged []write, inDoubt int) error
	// bootstrap is the operator's way out, on a pod that is waiting.
	bootstrap func(c *cluster, p pod)
}

var service = &workload{
	name: "service", manifest: "examples/service/kubernetes.yaml", object: "deployment/jobs", image: "jobs", choice: "-bootstrap",
	reasonPort: ":9090", reasonPath: "/ready", reason: "POST /ready?bootstrap", hasSurge: true, hasPreStop: true,
	write: func(_ *cluster, to pod, n int) error {
		_, err := fetch(clientFor("tcp", to.Status.PodIP+":8080"), "POST", fmt.Sprint("http://jobs/jobs/", n), "")
		return err
	},
	verify: func(_ *cluster, at pod, acknowledged []write, inDoubt int) error {
		text, err := fetch(clientFor("tcp", at.Status.PodIP+":8080"), "GET", "http://jobs/jobs", "")
		if err != nil {
			return err
		}
		if n, err := strconv.Atoi(text); err != nil || n < len(acknowledged) || n > len(acknowledged)+inDoubt {
			return fmt.Errorf("%s jobs are counted, want %d and at most %d more", text, len(acknowledged), inDoubt)
		}
		return nil
	},
	bootstrap: func(c *cluster, p pod) {
		must(c.t, c.kubelet.curl(p, "POST", ":9090/ready?bootstrap"))
	},
}

var gossipd = &workload{
	name: "gossipd", manifest: "examples/gossipd/kubernetes.yaml", object: "statefulset/gossipd", image: "gossipd", choice: "--bootstrap",
	reasonPort: ":9946", reasonPath: "/ready", reason: "waiting for its seeds", hasStore: true,
	write: func(c *cluster, to pod, n int) error {
		_, err := fetch(controlAPI(c, to), "PUT", fmt.Sprint("http://localhost/v1/info?stored=10s&key=config:", n), "value")
		return err
	},
	verify: func(c *cluster, at pod, acknowledged []write, _ int) error {
		text, err := fetch(controlAPI(c, at), "GET", "http://localhost/v1/infos?prefix=config:", "")
		if err != nil {
			return err
		}
		return checkListed(text, acknowledged)
	},
	bootstrap: func(c *cluster, p pod) {
		_, err := c.kubelet.exec(p, "/gossipd", "bootstrap")
		must(c.t, err)
	},
}

// settings never waits for an operator, so it has no choice to make, and no reason to give.
var settings = &workload{
	name: "settings", manifest: "examples/plugins/deployment/kubernetes.yaml", object: "deployment/settings", image: "settings",
	hasStore: true, hasDatabase: true, hasSurge: true, hasPreStop: true,
	write: func(_ *cluster, to pod, n int) error {
		_, err := fetch(clientFor("tcp", to.Status.PodIP+":8080"), "PUT", fmt.Sprint("http://settings/settings/config:", n), "value")
		return err
	},
	verify: func(_ *cluster, at pod, acknowledged []write, _ int) error {
		text, err := fetch(clientFor("tcp", at.Status.PodIP+":8080"), "GET", "http://settings/settings", "")
		if err != nil {
			return err
		}
		return checkListed(text, acknowledged)
	},
}

// checkListed returns an error unless a list of entries in JSON has the key of each acknowledged write.
func checkListed(list string, acknowledged []write) error {
	var lost []write
	for _, w := range acknowledged {
		if !strings.Contains(list, fmt.Sprintf(`"config:%d"`, w.n)) {
			lost = append(lost, w)
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("%d of %d keys are missing, such as config:%d from %s", len(lost), len(acknowledged), lost[0].n, lost[0].pod)
	}
	return nil
}

// controlAPI returns a client for the socket that gossipd creates in the volume "tmp".
func controlAPI(c *cluster, p pod) *http.Client {
	return clientFor("unix", filepath.Join(c.kubelet.emptyDir(p.Metadata.UID, "tmp"), "gossipd.sock"))
}

// clientFor returns a client that sends each request to addr, on a new connection.
func clientFor(network, addr string) *http.Client {
	dialer := net.Dialer{Timeout: 5 * time.Second}
	return &http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, network, addr)
		},
	}}
}
