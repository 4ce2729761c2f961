# CONTRIBUTING.md explains what each task covers, needs and takes.

targets := $(basename $(notdir $(wildcard .ci/targets/*.sh)))
run := $(if $(SEED),GRAPEVINE_SEED=$(SEED)) $(if $(PERCENT),GRAPEVINE_PERCENT=$(PERCENT)) .ci/target

.PHONY: help quick check generate pin release-check release $(targets)

help: ## list the tasks, and the targets with their parts
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1|\2/p' Makefile | awk -F'|' '{ printf "make %-14s %s\n", $$1, $$2 }'
	@printf '\nThe targets take the settings ONLY="PART...", SEED=new or SEED=NUMBER, and PERCENT=NUMBER.\n'
	@.ci/target -l

quick: ## run the linters, the short tests of the changed packages, and their guards
	.ci/quick $(BASE)

check: ## run the checks that every change must pass
	.ci/run

$(targets):
	@$(run) $@ $(ONLY)

generate: ## regenerate the protobuf code and the mocks
	.ci/generate

pin: ## as a maintainer, make the nested modules require the current code, and commit that
	.ci/pin -a

release-check: ## run make check, and then every part of every target, with shorter searches
	@$(run) release

release: ## prepare a release, as in make release VERSION=v0.1.0
	.ci/release $(VERSION)
