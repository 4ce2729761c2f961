# Shared setup and helper functions of the CI scripts. Sourcing this file changes to the root of the repository and
# creates $out, a temporary directory that is removed on exit.

cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null
export CI=true
unset GOWORK # the published nested modules need their go.work files to build against this clone

# These are the two releases that the Go project supports.
previous_go=go1.26.8 newest_go=go1.27.3

# seed is the first random seed of every search. Only the nightly check draws a new one, so that the others do not depend on luck.
seed=${GRAPEVINE_SEED:-1}

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

# step prints the headline of a step and the number of seconds since the script started.
step() { printf '\n=== %s (%d s)\n' "$*" "$SECONDS"; }

# fail prints an error message and exits with status 1.
fail() { printf '\nFAIL: %s\n' "$*" >&2; exit 1; }

# not_checked ends a check that cannot run here, for the given reason. .ci/full reports it as neither passed nor failed.
not_checked() { printf '\nNOT CHECKED: %s\n' "$*" >&2; exit "$not_checked_status"; }
not_checked_status=77

# need_root ends a check that creates network namespaces, unless it can.
need_root() { if ((EUID != 0)) || [ "$(uname)" != Linux ]; then not_checked "it requires root on Linux"; fi; }

if [ -n "$(go env GOWORK)" ]; then fail "remove or rename $(go env GOWORK): a workspace changes which module versions are tested"; fi

# modules runs a command in the root module and in each of the modules listed below.
modules() {
	local dir
	for dir in . "${others[@]}" "${foreign[@]}"; do (cd "$dir" && "$@"); done
}
# others lists the nested modules whose tests exercise Grapevine. They also run under the race detector.
others=(gossip/metrics gossip/memberlist examples/downstream examples/boltstore examples/websocket examples/cache examples/migrate examples/gossipd)
# foreign lists the nested modules whose tests, if any, mostly exercise third-party libraries.
foreign=(examples/quic gossiptest/linearizability examples/raft)
# The dependencies of .ci/tools, examples/centrifuge, examples/compare, examples/databases, examples/nats, examples/plugins and
# examples/silences take too long to compile for .ci/run, so only .ci/full checks these modules.

# compiler installs a C compiler if there is none. The race detector needs it.
compiler() {
	if ! echo '#include <stdlib.h>' | "$(go env CC)" -E - >/dev/null 2>&1; then debian gcc libc6-dev; fi
}

# conda installs the given packages from conda-forge into $out, and puts their programs in the PATH.
conda() {
	command -v micromamba >/dev/null || not_checked "it requires micromamba, or these programs: $*"
	micromamba create -q -y -p "$out/conda-$1" --override-channels -c conda-forge "$@"
	PATH=$out/conda-$1/bin:$PATH
}

# get_prometheus sets $prometheus and $promtool to the paths of these programs. If they are missing, it unpacks the
# Debian packages into $out, because installing them would start a Prometheus server.
get_prometheus() {
	if promtool=$(command -v promtool) && prometheus=$(command -v prometheus); then return; fi
	debian # without arguments, this only updates the package index
	local package
	for package in prometheus $(apt-cache pkgnames promtool); do # since Debian 13, promtool has a package of its own
		(cd "$out" && apt-get download -qq -o APT::Sandbox::User=root "$package" && dpkg -x "$package"_*.deb prometheus)
	done
	promtool=$out/prometheus/usr/bin/promtool prometheus=$out/prometheus/usr/bin/prometheus
	[ -x "$promtool" ] && [ -x "$prometheus" ] || fail "the packages lack promtool or prometheus: install both programs"
}

# get_redis puts redis-server in the PATH if it is missing. Installing Debian's package of that name would start a server,
# so get_redis creates what the package holds: a link to a program of redis-tools, which acts on the name of the link.
get_redis() {
	if command -v redis-server >/dev/null; then return; fi
	debian redis-tools
	mkdir -p "$out/redis"
	ln -sf "$(command -v redis-check-rdb)" "$out/redis/redis-server"
	PATH=$out/redis:$PATH
}

# get_mosquitto puts mosquitto in the PATH if it is missing.
get_mosquitto() {
	if command -v mosquitto >/dev/null; then return; fi
	debian
	unpack_server mosquitto
	PATH=$out/mosquitto/usr/sbin:$PATH
}

# get_postgres puts initdb and postgres in the PATH if they are missing. Debian installs them outside the PATH.
get_postgres() {
	if command -v initdb >/dev/null && command -v postgres >/dev/null; then return; fi
	local package programs=(/usr/lib/postgresql/*/bin/initdb)
	if [ ! -x "${programs[-1]}" ]; then
		debian
		package=$(apt-cache depends postgresql | awk '$1 == "Depends:" && $2 ~ /^postgresql-[0-9]+$/ { print $2 }')
		unpack_server "$package"
		programs=("$out/$package"/usr/lib/postgresql/*/bin/initdb)
	fi
	PATH=$(dirname "${programs[-1]}"):$PATH
}

# unpack_server unpacks the Debian package $1 into $out/$1, because installing it would start a server. It installs the
# libraries that are missing. Other users may enter $out afterward, so that a test can run the server without root.
unpack_server() {
	debian --no-upgrade $(apt-cache depends "$1" | awk '$1 == "Depends:" && $2 ~ /^(lib|tzdata$)/ { print $2 }')
	(cd "$out" && apt-get download -qq -o APT::Sandbox::User=root "$1" && dpkg -x "$1"_*.deb "$1")
	chmod go+x "$out"
}

# get_proxies puts nginx and caddy in the PATH if they are missing. It unpacks the Debian packages into $out, because
# installing them would start servers.
get_proxies() {
	if command -v nginx >/dev/null && command -v caddy >/dev/null; then return; fi
	debian
	(cd "$out" && apt-get download -qq -o APT::Sandbox::User=root nginx caddy && dpkg -x nginx_*.deb proxies && dpkg -x caddy_*.deb proxies)
	PATH=$out/proxies/usr/sbin:$out/proxies/usr/bin:$PATH
}

# get_browser installs what .ci/tools/page needs: Chromium, and npm, with which it fetches the accessibility checker.
get_browser() {
	command -v chromium >/dev/null || debian chromium chromium-sandbox fonts-dejavu-core
	command -v npm >/dev/null || debian npm
}

# together runs its arguments as concurrent commands and prints their output in argument order. It fails if any
# command fails.
together() {
	local dir i all=("$@") pids=() failed=()
	dir=$(mktemp -d -p "$out")
	for i in "${!all[@]}"; do
		(${all[i]}) >"$dir/$i" 2>&1 &
		pids+=($!)
	done
	for i in "${!all[@]}"; do
		wait "${pids[i]}" || failed+=("${all[i]}")
		cat "$dir/$i"
	done
	if ((${#failed[@]})); then fail "$(printf '%s\n' "${failed[@]}")"; fi
}

# debian updates the apt package index and installs the given packages, if any.
debian() {
	command -v apt-get >/dev/null || fail "apt-get is not available; install these packages or their equivalents: $*"
	local sudo=()
	if ((EUID != 0)); then sudo=(sudo); fi
	"${sudo[@]}" apt-get update -qq
	if (($# == 0)); then return; fi
	"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@" >/dev/null
}

# race runs one part of the tests under the race detector, in an order that depends on $seed. $1 names the part: library (with
# threadtest), kit (with the examples of the root module), acceptance or modules. The other arguments are passed to go test.
#
# The packages that match $single do most of their work on one goroutine, where the detector is ten times slower and
# cannot find anything. From these packages, race runs only the tests that match $several, which start goroutines.
# GORACE disables the detector's one-second sleep at the exit of each process.
race() {
	compiler
	local tests=(env CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -shuffle="$seed" -count=1 -timeout=20m "${@:2}")
	local single='/(internal/core|internal/wire|internal/syskeys|internal/lint|gossiptest/sim)(/|$)'
	local several='Production|Seeds|Traces|^TestOutages$|^TestOverload$'
	local kit='/(examples|gossiptest|sim)(/|$)' acceptance=/acceptance/
	case $1 in
	library) go list ./... | grep -Ev "$single|$kit|$acceptance" | xargs "${tests[@]}" ./internal/acceptance/threadtest ;;
	kit) together race_kit race_simulator ;;
	acceptance) "${tests[@]}" ./internal/acceptance/... ;;
	modules) together race_published race_examples ;;
	*) fail "unknown part $1" ;;
	esac
}
race_kit() { go list ./... | grep -E "$kit" | grep -Ev "$single" | xargs "${tests[@]}"; }
race_simulator() { "${tests[@]}" -run="$several" ./gossiptest/sim ./gossiptest/sim/search; }
race_published() { race_modules $(printf '%s\n' "${others[@]}" | grep -v '^examples/'); }
race_examples() { GOSSIPTEST_RUNS=10 race_modules $(printf '%s\n' "${others[@]}" | grep '^examples/'); } # instead of hundreds of seeds
race_modules() {
	local dir status=0
	for dir; do (cd "$dir" && "${tests[@]}" ./...) || status=1; done
	return "$status"
}

# seeds simulates $1 random fault schedules with the test $2 (default TestSeeds). A failure prints its seed.
seeds() {
	GOGC=800 go test -count=1 -v -timeout=2h -run="^${2:-TestSeeds}\$" ./gossiptest/sim/search -base="$seed" -seeds="$1"
}

# meetings simulates the bootstrap of $1 clusters whose resolvers initially return only some of the nodes, no nodes,
# or dead nodes.
meetings() {
	go test -count=1 -v -timeout=1h -run='^TestMeet$' ./gossiptest/sim/search -base="$seed" -meetings="$1" | grep -v '^    .*: seed .*one \(network\|cluster\) after [0-9]*s$'
}

# fuzz runs each fuzz target of every module for the duration $1. It all but disables the minimization of inputs, which could
# use up the whole duration and is only useful when debugging a failure.
fuzz() {
	git grep -o '^func Fuzz[[:alnum:]_]*' -- '*_test.go' | sed -E 's|^|./|; s|/[^/]*:func | |' >"$out/targets"
	local package target
	while read -r package target; do
		echo "--- $package $target"
		# go.dev/issue/75804: before Go 1.27 the end of -fuzztime may be reported as a failure of the target.
		if ! go -C "$package" test -run='^$' -fuzz="^$target\$" -fuzztime="$1" -fuzzminimizetime=1x . </dev/null >"$out/fuzz" 2>&1; then
			if grep -q 'Failing input written' "$out/fuzz" || ! grep -q 'context deadline exceeded' "$out/fuzz"; then
				cat "$out/fuzz"
				fail "$package $target"
			fi
		fi
		grep '^fuzz: elapsed' "$out/fuzz" | tail -n 1
	done <"$out/targets"
}

# example runs the example program $1 with the remaining arguments. It prints the last line of the output if the
# program succeeds. Otherwise it prints all of the output and fails.
example() {
	echo "--- go run ./examples/$*"
	local text
	text=$(mktemp -p "$out")
	if ! go run "./examples/$@" >"$text" 2>&1; then
		cat "$text"
		fail "examples/$*"
	fi
	tail -n 1 "$text"
}
