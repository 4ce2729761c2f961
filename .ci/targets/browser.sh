# The pages in Chromium. Both parts leave their screenshots in .ci/out/page.
parts=(page centrifuge)

# page checks the status page.
page() {
	get_browser
	go -C .ci/tools run ./page -nodes 200
}

# centrifuge checks the module of the chat. It then tests 300 clients through restarts and kills, also on centrifuge's Redis
# engine, and the chat's page.
centrifuge() {
	lint_module examples/centrifuge
	go -C examples/centrifuge test -count=1 ./...
	get_redis
	(cd examples/centrifuge && full_size Churn .)
	get_browser
	go -C .ci/tools run ./page -chat
}
