# The modules as users get them, and with other platforms, Go releases and dependencies. Most parts test only committed files.
parts=(pins requirements installs advisories platforms newest oldest)
for_release=([newest]=10)

# pins checks that the published nested modules require the current code. Go selects exactly the required commit unless a
# program asks for a later one, so users of these modules would get a library other than the one that is tested here.
pins() { .ci/pin -n -a; }

requirements() { .ci/requirements; }

installs() { .ci/installs; }

# advisories runs govulncheck on the library and on the published modules. GRAPEVINE_VULNDB overrides the URL of the
# vulnerability database.
advisories() {
	local db=${GRAPEVINE_VULNDB:-https://vuln.go.dev} dir
	has curl || debian curl
	curl -fsS --max-time 20 -o /dev/null "$db/index/db.json" || not_checked "the database at $db is unreachable"
	GOBIN=$out go install golang.org/x/vuln/cmd/govulncheck@v1.11.0
	"$out/govulncheck" -db "$db" . ./gossip/... ./resolver/... ./storage/... ./transport/...
	for dir in gossip/metrics gossip/memberlist examples/gossipd; do "$out/govulncheck" -db "$db" -C "$dir" .; done
}

# platforms checks the limits on a 32-bit processor and shared keys with BoringCrypto, and compiles the library, without
# the test kit, for Plan 9. It requires linux/amd64.
platforms() {
	compiler
	GOARCH=386 go test -count=1 ./gossip/testdata/int32
	GOARCH=386 go test -C examples/gossipd -count=1 -run='^TestAddressSpace$' ./internal/config
	CGO_ENABLED=1 GOEXPERIMENT=boringcrypto go test -count=1 ./transport/testdata/fipsonly
	GOOS=plan9 go build . ./gossip ./transport/streamtransport
}

# newest runs the tests with the latest version of every dependency, which may have appeared after those in go.mod.
newest() {
	git clone -q --shared . "$out/newest"
	(cd "$out/newest" && go get -u -t ./... && go mod tidy && go test -vet=off $(short) -timeout=30m ./...)
}

# oldest runs the short tests with the oldest Go release that go.mod allows.
oldest() { GOTOOLCHAIN=go$(go list -m -f '{{.GoVersion}}') go test -vet=off -short ./...; }
