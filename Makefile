# CONTRIBUTING.md explains when to run each task.

.PHONY: help quick test short lint generate check complete nightly release-check pin release

help: ## list the tasks
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1|\2/p' Makefile | awk -F'|' '{ printf "make %-14s %s\n", $$1, $$2 }'

quick: ## run the linters, the short tests of the changed packages, and their guards
	.ci/quick $(BASE)

test: ## run the short tests of the root module, as in the README
	go test -short ./...

short: test

lint: ## run go vet and staticcheck on the root module
	go vet ./...
	go tool -modfile=tools.mod staticcheck ./...

generate: ## regenerate the protobuf code and the mocks
	.ci/generate

check: ## run the checks that the workflows run for every change
	.ci/run

complete: ## run the complete tests of every module
	.ci/full release tests

nightly: ## run the nightly check, with new seeds
	.ci/full nightly

pin: ## as a maintainer, make the nested modules require the current code, and commit that
	.ci/pin -a

release-check: ## run the release check, with fixed seeds
	.ci/full release

release: ## prepare a release, as in make release VERSION=v0.1.0
	.ci/release $(VERSION)
