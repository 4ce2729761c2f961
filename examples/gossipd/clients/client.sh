#!/usr/bin/env bash
# Writes, holds, reads and watches keys through gossipd's control API, using curl and jq. Set GOSSIPD_API to its address.
#	client.sh put KEY VALUE [TTL]
#	client.sh hold KEY VALUE [TTL]
#	client.sh get KEY
#	client.sh watch PREFIX
set -euo pipefail
api=${GOSSIPD_API:-127.0.0.1:8000} # or unix:PATH

to=(--noproxy '*') base=http://${api/#:/127.0.0.1:}
if [[ $api == unix:* ]]; then to=(--unix-socket "${api#unix:}") base=http://localhost; fi

# call sends a request for the path $1, passing the remaining arguments to curl. It prints the response, or fails
# with the error message from the response.
call() {
	curl -sSN --fail-with-body "${@:2}" "${to[@]}" "$base$1" | jq --unbuffered -c 'if .error? then .error + "\n" | halt_error else . end'
}

# escape prints its argument, percent-encoded for use in a URL.
escape() { jq -rn --arg text "$1" '$text | @uri'; }

# changes is a jq program that prints one line for each event: its kind, key and value. A key or value that could
# look like another line or control the terminal is printed as a JSON string. A new watch replays all keys and then
# sends "replayed", so a known key that is still missing by then was deleted while the client was disconnected.
changes='
def control: . < 32 or (. >= 127 and . < 160) or . == 8232 or . == 8233;
def hex: [(. / (4096, 256, 16, 1) | floor) % 16 | "0123456789abcdef"[.:. + 1]] | add;
def quote: tojson | explode | map(if control then "\\u" + hex else [.] | implode end) | join("");
def text: if startswith("\"") or any(explode[]; control) then quote else . end;
def key: if any(explode[]; . == 32) then quote else text end;
foreach inputs as $e ({watch: 0, seen: {}}; # seen maps each key to the last watch that reported it
	if $e.event == "connecting" then .watch += 1 | .print = []
	elif $e.event == "replayed" then .watch as $watch
		| .print = [.seen | to_entries[] | select(.value != $watch) | {event: "deleted", key}]
		| .seen |= with_entries(select(.value == $watch))
	elif $e.event == "deleted" or $e.event == "expired" then del(.seen[$e.key]) | .print = [$e]
	else .seen[$e.key] = .watch | .print = [$e] end;
	.print[] | "\(.event) \(.key | key) \(.text // "" | text)")'

# waiting is a jq program that prints why a node is not ready, or an empty line if it is.
waiting='if .ready then "" else .reason // "not ready" end'

case ${1-} in
put) call "/v1/info?key=$(escape "$2")${4:+&ttl=$(escape "$4")}" -X PUT --data-raw "$3" >/dev/null ;;
hold) # prints gossipd's JSON lines; curl replaces the shell, so that killing this process ends the hold
	exec curl -sSN --fail-with-body "${to[@]}" "$base/v1/hold?key=$(escape "$2")${4:+&ttl=$(escape "$4")}" -X PUT --data-raw "$3" ;;
get) call "/v1/info?key=$(escape "$2")" | jq -r '.raw_bytes // ""' | base64 -d ;;
watch) # prints the existing keys and then each change; after an interruption, also the keys deleted in between
	prefix=$(escape "$2")
	exec > >(jq --unbuffered -nr "$changes")
	while true; do
		echo '{"event": "connecting"}'
		# A node refuses the watch until it is ready, so wait for that, and report the reason only once.
		if reason=$(call "/v1/status?wait=10s" | jq -er "$waiting"); then
			if [[ -z $reason ]]; then
				call "/v1/watch?prefix=$prefix&mark=true" || true
			elif [[ $reason != "${reported-}" ]]; then
				echo "waiting for gossipd: $reason" >&2
			fi
			reported=$reason
		fi
		sleep 1
	done ;;
*) sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 1 ;;
esac
