# The example plugins on real brokers and databases, a service behind real proxies, and gossipd with real proxies and Python servers.
parts=(nats plugins proxies visitors proxy_limits gossipd_clients)

# nats checks examples/nats, and runs a copy of its directory with the commit of Grapevine that it requires.
nats() {
	get_redis
	compiler
	lint_module examples/nats
	go -C examples/nats run .
	cp -R examples/nats "$out/nats"
	.ci/published env -u GOWORK go -C "$out/nats" run . # GOWORK=off would hide a go.work that breaks the copy
	export GRAPEVINE_FULL=1 # a test that finds no server fails instead of being skipped
	go -C examples/nats test -count=1 -v -timeout=30m .
	CGO_ENABLED=1 go -C examples/nats test -count=1 -v -timeout=30m -race .
}

# plugins checks examples/plugins as nats does. The program needs a broker, so the copy of the directory runs it through
# TestProgram, which starts the servers.
plugins() {
	get_servers mosquitto sqlite3
	has etcd || conda etcd
	get_redis
	get_postgres
	has pg_dump psql || debian postgresql-client
	compiler
	export GRAPEVINE_FULL=1
	lint_module examples/plugins
	cp -R examples/plugins "$out/plugins"
	.ci/published env -u GOWORK go -C "$out/plugins" test -count=1 -run='^TestProgram$' .
	go -C examples/plugins test -count=1 -v -timeout=45m .
	CGO_ENABLED=1 go -C examples/plugins test -count=1 -v -timeout=45m -race -short .
	need_root # otherwise the tests that drop packets may have been skipped
}

# proxies checks watches and gRPC links behind nginx. They stay idle for longer than its default timeout.
proxies() {
	get_servers nginx
	get_clients
	GRAPEVINE_NGINX=$(command -v nginx)
	export GRAPEVINE_NGINX
	together "go test -C examples/gossipd -tags=clients,nginx -count=1 -v -run=BehindNginx$ ." \
		"go test -tags=nginx -count=1 -v -run=^TestLinkBehindNginx$ ./internal/acceptance/grpctest"
}

# visitors checks what the visitors of a service can reach through nginx and HAProxy, and the recipe for deploys behind nginx.
# It takes nginx from conda-forge, because the defaults of a proxy change, and Debian's version is years old.
visitors() {
	get_servers haproxy
	conda nginx
	PATH=$out/conda-nginx/sbin:$PATH # the program in bin is a script that sets its own prefix
	nginx -v
	haproxy -v
	go test -tags=proxies -count=1 -v ./internal/acceptance/proxytest
}

# proxy_limits checks the rate limits of gossipd behind nginx, Caddy and Traefik.
proxy_limits() {
	get_servers nginx caddy
	has traefik || conda traefik
	(cd examples/gossipd && full_size '.*BehindProxies|TenantFlood|HeaderFlood' .)
}

# gossipd_clients runs the Python client under gunicorn, uWSGI, eventlet and gevent, and mixes the current clients and daemon
# with those of the latest release, from which it also upgrades a cluster. The versions of Debian 12 and conda-forge differ in what they
# patch, and in whether uWSGI enables threads by default. Unlike Debian's package uwsgi, its plugins start no service.
gossipd_clients() {
	need_root
	debian python3 curl jq iproute2 gunicorn python3-eventlet python3-gevent uwsgi-plugin-python3 uwsgi-plugin-gevent-python3
	echo "--- the latest release"
	build_released_gossipd
	client_tests MixedClients -released="$out/gossipd-released" -released-clients="$out/released/examples/gossipd/clients"
	(cd examples/gossipd && isolated_test -v -run='^TestUpgradeFromRelease$' . -released="$out/gossipd-released")
	echo "--- Debian"
	client_tests 'Gunicorn|GreenThreads|UWSGI' -green-python=/usr/bin/python3 -uwsgi=uwsgi_python3
	echo "--- conda-forge"
	conda uwsgi eventlet gevent python=3.12 # uWSGI's build for 3.13 crashes with later patch releases of Python
	client_tests 'GreenThreads|UWSGI' -green-python=python3 -uwsgi=uwsgi
}
client_tests() { (cd examples/gossipd && isolated_test -v -tags=clients -run="^Test($1)\$" . "${@:2}"); }
