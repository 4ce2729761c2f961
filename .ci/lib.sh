# Shared setup and helper functions of the CI scripts. Sourcing this file changes to the root of the repository and
# creates $out, a temporary directory that is removed on exit.

cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null
export CI=true
unset GOWORK # the published nested modules need their go.work files to build against this clone
. .ci/programs.sh

. .ci/released/commits.sh

# seed is the first random seed of every search. It is fixed by default, so that a result does not depend on luck.
seed=${GRAPEVINE_SEED:-1}
percent=${GRAPEVINE_PERCENT:-100}

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

# step prints the headline of a step and the number of seconds since the script started.
step() { printf '\n=== %s (%d s)\n' "$*" "$SECONDS"; }

# fail prints an error message and exits with status 1.
fail() { printf '\nFAIL: %s\n' "$*" >&2; exit 1; }

# not_checked ends a check that cannot run here, for the given reason. .ci/target reports it as neither passed nor failed.
not_checked() { printf '\nNOT CHECKED: %s\n' "$*" >&2; exit "$not_checked_status"; }
not_checked_status=77

# need_root ends a check that creates network namespaces, unless it can.
need_root() { if ((EUID != 0)) || [ "$(uname)" != Linux ]; then not_checked "it requires root on Linux"; fi; }

if [ -n "$(go env GOWORK)" ]; then fail "remove or rename $(go env GOWORK): a workspace changes which module versions are tested"; fi

# portion scales the amount $1 of a random search by $percent. The result is at least 1.
portion() { echo $((($1 * percent + 99) / 100)); }

# short prints the flag -short if the searches are shortened, for a part that repeats the complete tests under other conditions.
short() { if ((percent < 100)); then echo -short; fi; }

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

# busy runs a command while busy loops saturate every CPU. The loops stop when $out/burn is removed, and so also when
# this script exits.
busy() {
	touch "$out/burn"
	local i loops=() status=0
	for i in $(seq "$(nproc)"); do
		while [ -e "$out/burn" ]; do for ((i = 0; i < 100000; i++)); do :; done; done &
		loops+=($!)
	done
	"$@" || status=$?
	rm "$out/burn"
	wait "${loops[@]}"
	return "$status"
}

# staticcheck runs that linter in the module in directory $1, on the packages $2...
staticcheck() {
	[ -x "$out/staticcheck" ] || go build -modfile=tools.mod -o "$out/staticcheck" honnef.co/go/tools/cmd/staticcheck
	(cd "$1" && "$out/staticcheck" "${@:2}")
}

# lint_module runs the linters of .ci/run on the module in directory $1, which is too large for that script.
lint_module() {
	.ci/published go -C "$1" mod tidy -diff
	go -C "$1" vet -tags seeded ./...
	staticcheck "$1" ./...
}

# test_modules tests each nested module that has the property $1 in .ci/modules. The other arguments are passed to go test.
test_modules() {
	local dir status=0
	for dir in $(.ci/modules "$1" | grep -Fxv .); do go -C "$dir" test "${@:2}" ./... || status=1; done
	return "$status"
}

# full_size runs the tests that match $1 with the workloads that are too large for the complete tests. The other arguments
# are passed to go test.
full_size() { GRAPEVINE_FULL=1 go test -count=1 -v -timeout=4h -run="^Test($1)\$" "${@:2}"; }

# isolated_test runs go test with each test binary in a network namespace that has only loopback, so that no socket can
# reach another machine. It requires root and Linux.
isolated_test() { go test -count=1 -timeout=30m -exec "unshare --net sh -c 'ip link set lo up && exec \"\$@\"' sh" "$@"; }

# race runs go test under the race detector, in an order that depends on $seed. GORACE disables the detector's one-second
# sleep at the exit of each process.
race() { CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -vet=off -shuffle="$seed" -count=1 -timeout=20m "$@"; }

# These patterns divide the root module for the race detector. The sequential packages do most of their work on one
# goroutine, where the detector is ten times slower and cannot find anything.
sequential_packages='/(internal/core|internal/wire|internal/syskeys|internal/node/infodb|internal/lint|internal/sim/(check|measure|search)|gossiptest/sim)(/|$)'
kit_packages='/(examples|gossiptest|sim)(/|$)'

# library_packages prints the concurrent packages of the library, and threadtest.
library_packages() {
	echo ./internal/acceptance/threadtest
	go list ./... | grep -Ev "$sequential_packages|$kit_packages|/acceptance/"
}

# build_released_gossipd extracts the latest release into $out/released, and builds its gossipd as $out/gossipd-released.
build_released_gossipd() {
	mkdir "$out/released"
	git archive "$release_commit" | tar -x -C "$out/released"
	go -C "$out/released/examples/gossipd" build -o "$out/gossipd-released" .
}

# example runs the example program $1 with the remaining arguments. It prints the last line of the output if the
# program succeeds. Otherwise it prints all of the output and fails.
example() {
	echo "--- go run ./examples/$*"
	local text
	text=$(mktemp -p "$out")
	if ! go run "./examples/$1" "${@:2}" >"$text" 2>&1; then
		cat "$text"
		fail "examples/$*"
	fi
	tail -n 1 "$text"
}
