# The latest release, with which this tree must be compatible. Each earlier release is covered only by the stores that it has
# written; see internal/acceptance/frozentest. lib.sh sources this file.

release=14
release_commit=fde4714c1a0edbef1ca25ef875576f3187373ab0

# extract_release puts the files of the release into the new directory $1.
extract_release() {
	git cat-file -e "$release_commit^{commit}" 2>"$out/errors" ||
		fail "release $release ($release_commit) is missing from this clone: fetch the full history with git fetch --unshallow"
	mkdir "$1"
	git archive "$release_commit" | tar -x -C "$1"
}
