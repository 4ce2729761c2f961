# The functions that install the programs that the checks need. .ci/lib.sh sources this file. Each get_ function does
# nothing if its programs are in the PATH already.

# has reports whether all the given programs are in the PATH.
has() { local program; for program; do type -P "$program" >/dev/null || return; done; }

# debian updates the apt package index and installs the given packages, if any.
debian() {
	has apt-get || fail "apt-get is not available; install these packages or their equivalents: $*"
	local sudo=()
	if ((EUID != 0)); then sudo=(sudo); fi
	"${sudo[@]}" apt-get update -qq
	if (($# == 0)); then return; fi
	"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@" >/dev/null
}

# unpack unpacks the given Debian packages into $out/debian and puts their programs in the PATH, because installing them
# would start servers. It installs the libraries that are missing. Other users may enter $out afterward, so that a test can
# run a server without root. The package index must be up to date.
unpack() {
	local package
	debian --no-upgrade $(apt-cache depends "$@" | awk '$1 == "Depends:" && $2 ~ /^(lib|tzdata$)/ { print $2 }')
	for package; do
		(cd "$out" && apt-get download -qq -o APT::Sandbox::User=root "$package" && dpkg -x "$package"_*.deb debian)
	done
	chmod go+x "$out"
	PATH=$out/debian/usr/sbin:$out/debian/usr/bin:$PATH
}

# conda installs the given packages from conda-forge into $out, and puts their programs in the PATH.
conda() {
	has micromamba || not_checked "it requires micromamba, or these programs: $*"
	micromamba create -q -y -p "$out/conda-${1%=*}" --override-channels -c conda-forge "$@"
	PATH=$out/conda-${1%=*}/bin:$PATH
}

# compiler installs a C compiler if there is none. The race detector needs it.
compiler() {
	if ! echo '#include <stdlib.h>' | "$(go env CC)" -E - >/dev/null 2>&1; then debian gcc libc6-dev; fi
}

# get_servers provides the given programs, each of which has a Debian package of the same name.
get_servers() {
	if has "$@"; then return; fi
	debian
	unpack "$@"
}

get_prometheus() {
	if has prometheus promtool; then return; fi
	debian
	unpack prometheus $(apt-cache pkgnames promtool) # since Debian 13, promtool has a package of its own
}

# get_redis creates what Debian's package redis-server holds: a link to a program of redis-tools, which acts on the name
# of the link.
get_redis() {
	if has redis-server; then return; fi
	debian redis-tools
	mkdir -p "$out/redis"
	ln -sf "$(command -v redis-check-rdb)" "$out/redis/redis-server"
	PATH=$out/redis:$PATH
}

# get_postgres also finds an installation by Debian, which is outside the PATH.
get_postgres() {
	if has initdb postgres; then return; fi
	local programs=(/usr/lib/postgresql/*/bin/initdb)
	if [ ! -x "${programs[-1]}" ]; then
		debian
		unpack "$(apt-cache depends postgresql | awk '$1 == "Depends:" && $2 ~ /^postgresql-[0-9]+$/ { print $2 }')"
		programs=("$out"/debian/usr/lib/postgresql/*/bin/initdb)
	fi
	PATH=$(dirname "${programs[-1]}"):$PATH
}

# get_browser installs what .ci/tools/page needs: Chromium, and npm, with which it fetches the accessibility checker.
get_browser() {
	has chromium || debian chromium chromium-sandbox fonts-dejavu-core
	get_node
}

# get_node provides Node.js 26 or later, and npm.
get_node() { { has node npm && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; } || conda nodejs=26; }

# get_clients installs what the sample clients of gossipd need.
get_clients() { has python3 curl jq || debian python3 curl jq; }
