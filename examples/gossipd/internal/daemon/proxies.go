package daemon

import (
	"errors"
	"net"
)

// proxyEndpoint describes the listener for reverse proxies.
func (d *Daemon) proxyEndpoint() endpoint {
	return endpoint{title: "proxy API", flag: "--proxy-api", address: d.ProxyAPI, group: d.ProxyAPIGroup,
		risk: "read and use up any tenant's rate limit", mayBeExposed: d.mayExposeAPIs()}
}

// checkProxyAPI returns an error if the daemon could not listen on --proxy-api, or would share it with the control API.
func (d *Daemon) checkProxyAPI(apiAddr string) error {
	if d.ProxyAPI == "" {
		return nil
	}
	e := d.proxyEndpoint()
	l, err := e.listen(tryListen)
	if err != nil {
		return err
	}
	defer l.Close()
	d.warnOpenToProxies(l)
	if _, isTCP := l.Addr().(*net.TCPAddr); !isTCP && d.ProxyAPI == apiAddr {
		return errors.New("--api and --proxy-api use the same socket: choose another one for --proxy-api")
	}
	return e.share(l)
}

// warnOpenToProxies logs a warning if the listener for proxies is reachable from other machines.
func (d *Daemon) warnOpenToProxies(l net.Listener) {
	if a, ok := l.Addr().(*net.TCPAddr); ok && !a.IP.IsLoopback() {
		d.log.Warn("--proxy-api is exposed to the network; anyone who can reach it can use up any tenant's rate limit", "addr", a)
	}
}
