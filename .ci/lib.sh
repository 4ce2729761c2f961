# Sourced by run and full: where to stand, headlines, and the steps both have.

cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null
export CI=true
unset GOWORK # gossip/metrics and examples/gossipd have a go.work, by which they use this clone

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

# step prints the headline of a step, with the seconds since the start.
step() { printf '\n=== %s (%d s)\n' "$*" "$SECONDS"; }

# fail ends the run with a message.
fail() { printf '\nFAIL: %s\n' "$*" >&2; exit 1; }

if [ -n "$(go env GOWORK)" ]; then fail "move $(go env GOWORK) away: it changes what is tested"; fi

# modules runs a command in the root of each module: of this one, of examples/downstream, which is one like a user's, and of
# those that need other libraries.
modules() {
	local dir
	for dir in . "${others[@]}" "${foreign[@]}"; do (cd "$dir" && "$@"); done
}
others=(gossip/metrics examples/downstream examples/boltstore examples/websocket examples/gossipd)
# Tests of these, if any, are about other libraries.
foreign=(examples/compare examples/raft examples/silences .ci/page .ci/typecheck .ci/kubernetes)

# compiler makes sure that there is a C compiler, which the race detector needs.
compiler() {
	if ! echo '#include <stdlib.h>' | "$(go env CC)" -E - >/dev/null 2>&1; then debian gcc libc6-dev; fi
}

# browser makes sure that there are Chromium, and npm for what judges the page there.
browser() {
	command -v chromium >/dev/null || debian chromium chromium-sandbox fonts-dejavu-core
	command -v npm >/dev/null || debian npm
}

# get_prometheus finds Prometheus and its promtool. Otherwise it unpacks those of Debian, since to install them would start them.
get_prometheus() {
	if promtool=$(command -v promtool) && prometheus=$(command -v prometheus); then return; fi
	debian # only updates the list of packages
	(cd "$out" && apt-get download -qq -o APT::Sandbox::User=root prometheus && dpkg -x prometheus_*.deb prometheus)
	promtool=$out/prometheus/usr/bin/promtool prometheus=$out/prometheus/usr/bin/prometheus
}

# page checks the page of gossip/inspect in Chromium, with $1 nodes. Screenshots go to .ci/out/page.
page() {
	browser
	go -C .ci/page run . -nodes "$1"
}

# together runs commands at the same time, and prints what each says, one after the other.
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

# idly runs a command that leaves more processor time to those that run beside it.
idly() {
	renice -n 5 "$BASHPID" >/dev/null
	"$@"
}

# debian updates the list of Debian's packages, and installs some.
debian() {
	command -v apt-get >/dev/null || fail "install these, or what has another name here: $*"
	local sudo=()
	if ((EUID != 0)); then sudo=(sudo); fi
	"${sudo[@]}" apt-get update -qq
	if (($# == 0)); then return; fi
	"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@" >/dev/null
}

# race runs tests under the race detector, in a random order that it prints. Packages that match single run on one goroutine:
# there the detector takes ten times as long, and has nothing to find. Of these packages, it runs only the tests that match
# several, which start goroutines. Simulated runs outside this module get fewer seeds than without the detector. Without GORACE, each process
# would sleep for a second at its end.
race() {
	local tests=(env CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -shuffle=on -count=1 -timeout=20m "$@")
	local single='/(internal/core|internal/wire|internal/syskeys|internal/lint|internal/acceptance|gossiptest/sim)(/|$)'
	local several='Production|Seeds|Traces|^TestPut|Replica|^TestWaitStored'
	together race_most "idly race_simulator" "idly race_others" # a test waits or takes one processor, for the most part
}
race_most() { go list ./... | grep -Ev "$single" | xargs "${tests[@]}"; }
race_simulator() { "${tests[@]}" -run="$several" ./gossiptest/sim ./gossiptest/sim/search ./internal/acceptance/durabilitytest; }
race_others() {
	local dir
	for dir in "${others[@]}"; do (cd "$dir" && GOSSIPTEST_RUNS=10 "${tests[@]}" ./...); done
}

# functions prints the test functions of this module whose names begin with $1, each behind the folder of its package.
functions() {
	go list -f '{{range .TestGoFiles}}{{$.Dir}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{.}} {{end}}' ./... |
		xargs grep -oE "^func $1\w*" | sed -E 's|/[^/]*:func | |'
}

# seeds simulates as many schedules of faults as $1 says, which nobody has tried before. $2 is the test that draws them,
# TestSeeds if there is none. A failure names its seed.
seeds() {
	local base=$((EPOCHSECONDS * 100000))
	echo "seeds from $base on"
	GOGC=800 go test -count=1 -v -timeout=1h -run="^${2:-TestSeeds}\$" ./gossiptest/sim/search -base="$base" -seeds="$1"
}

# meetings simulates as many networks as $1 says whose resolvers name some nodes, nobody or the dead at first.
meetings() {
	go test -count=1 -v -timeout=1h -run='^TestMeet$' ./gossiptest/sim/search -base=$((EPOCHSECONDS * 100000)) -meetings="$1" | grep -v '^    .*: seed .*one network after [0-9]*s$'
}

# fuzz runs each fuzz target for a time, $1. It minimises next to nothing: that may take all of the time, and is for
# who looks into a failure.
fuzz() {
	functions Fuzz >"$out/targets"
	local package target
	while read -r package target; do
		echo "--- $package $target"
		# go.dev/issue/75804: before Go 1.27 the end of -fuzztime may be reported as a failure of the target.
		if ! go test -run='^$' -fuzz="^$target\$" -fuzztime="$1" -fuzzminimizetime=1x "$package" </dev/null >"$out/fuzz" 2>&1; then
			if grep -q 'Failing input written' "$out/fuzz" || ! grep -q 'context deadline exceeded' "$out/fuzz"; then
				cat "$out/fuzz"
				fail "$package $target"
			fi
		fi
		grep '^fuzz: elapsed' "$out/fuzz" | tail -n 1
	done <"$out/targets"
}

# example runs a program of the examples, $1, with the arguments behind it. Its exit status is the verdict; of what it
# prints, the last line is shown, and all of it if it fails.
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
