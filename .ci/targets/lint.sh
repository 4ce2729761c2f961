# The linters, for Go and for the other languages in the repository.
parts=(go_code workflows manifests alerts openapi)

go_code() {
	local dir
	for dir in $(.ci/modules light); do
		go -C "$dir" vet -tags seeded ./...
		staticcheck "$dir" ./...
	done
}

workflows() {
	has actionlint shellcheck || conda actionlint shellcheck # actionlint checks each script with shellcheck
	actionlint
}

# manifests checks the tools of the CI scripts, and validates the Kubernetes manifests with one of them.
manifests() {
	lint_module .ci/tools
	go -C .ci/tools test -count=1 ./...
	go -C .ci/tools run ./kubernetes $(git grep -l '^ *apiVersion:' -- '*.yaml' '*.yml' '*.md' | sed "s|^|$PWD/|")
}

alerts() {
	get_prometheus
	promtool check rules gossip/metrics/alerts.yml
	promtool test rules gossip/metrics/alerts_test.yml
	GRAPEVINE_SCRAPE=$out/scrape go -C gossip/metrics test -count=1 -run='^TestScrape$' .
	promtool check metrics <"$out/scrape"
}

# openapi lints the description of gossipd's API. The linter runs without a network, so that it cannot report its use.
openapi() {
	need_root
	get_node
	npm install --silent --ignore-scripts --no-audit --prefix "$out/redocly" @redocly/cli@2.101.1
	REDOCLY_TELEMETRY=off unshare --net "$out/redocly/node_modules/.bin/redocly" lint --format=stylish examples/gossipd/openapi.yaml
}
