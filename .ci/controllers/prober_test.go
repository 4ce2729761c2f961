package controllers

import (
	"fmt"
	"net/http"
	"time"
)

// A prober runs one HTTP probe during one run of a container.
type prober struct {
	probe   *probe // nil means that the container has no such probe
	dueAt   time.Time
	passes  bool
	differs int // the number of consecutive results that contradict passes
}

func newProber(p *probe, passesAtFirst bool) prober {
	if p == nil {
		return prober{passes: true}
	}
	return prober{probe: p, passes: passesAtFirst, dueAt: time.Now().Add(seconds(p.InitialDelaySeconds))}
}

// check sends a request to the container c if one is due, and reports whether the probe passes.
func (p *prober) check(c container, ip string) bool {
	if p.probe == nil || time.Now().Before(p.dueAt) {
		return p.passes
	}
	p.dueAt = time.Now().Add(seconds(p.probe.PeriodSeconds))
	threshold := p.probe.SuccessThreshold
	if p.passes {
		threshold = p.probe.FailureThreshold
	}
	if (p.probe.send(c, ip) == nil) == p.passes {
		p.differs = 0
	} else {
		p.differs++
		if p.differs >= threshold {
			p.passes, p.differs = !p.passes, 0
		}
	}
	return p.passes
}

// send sends the probe's request to the container c.
func (p *probe) send(c container, ip string) error {
	port := p.HTTPGet.Port
	for _, named := range c.Ports {
		if named.Name == port {
			port = named.ContainerPort
		}
	}
	client := &http.Client{Timeout: seconds(p.TimeoutSeconds), Transport: &http.Transport{DisableKeepAlives: true}}
	_, err := fetch(client, "GET", fmt.Sprintf("http://%s:%v%s", ip, port, p.HTTPGet.Path), "")
	return err
}
