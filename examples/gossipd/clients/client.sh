#!/usr/bin/env bash
# Writes, reads and watches keys through gossipd's control API, using curl and jq. Set GOSSIPD_API to its address.
#	client.sh put KEY VALUE [TTL]
#	client.sh get KEY
#	client.sh watch PREFIX
set -euo pipefail
api=${GOSSIPD_API:-127.0.0.1:8000} # or unix:PATH

# call sends a request for the path $1, passing the remaining arguments to curl. It prints the response, or fails
# with the error message from the response.
call() {
	local to=(--noproxy '*' "http://${api/#:/127.0.0.1:}$1")
	if [[ $api == unix:* ]]; then to=(--unix-socket "${api#unix:}" "http://localhost$1"); fi
	curl -sSN "${@:2}" "${to[@]}" | jq --unbuffered -c 'if .error? then .error + "\n" | halt_error else . end'
}

# escape prints its argument, percent-encoded for use in a URL.
escape() { jq -rn --arg text "$1" '$text | @uri'; }

case ${1-} in
put) call "/v1/info?key=$(escape "$2")${4:+&ttl=$4}" -X PUT --data-raw "$3" >/dev/null ;;
get) call "/v1/info?key=$(escape "$2")" | jq -r '.raw_bytes // ""' | base64 -d ;;
watch) # prints the existing keys and then each change; starts over if gossipd restarts
	while true; do
		call "/v1/watch?prefix=$(escape "$2")" | jq --unbuffered -r '"\(.event) \(.key) \(.text // "")"' || true
		sleep 1
	done ;;
*) sed -n '2,5s/^# \{0,1\}//p' "$0" >&2; exit 1 ;;
esac
