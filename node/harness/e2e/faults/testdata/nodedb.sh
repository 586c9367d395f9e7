#!/usr/bin/env bash
# TestReleasedManual installs this script as nodedb. OLD_BINARY and NEW_BINARY are the releases, and LIFE is
# upgraded or held. A node that starts without --join is first created by the old release.
set -eu
if [[ ${1:-} != start || " $* " == *" --help "* ]]; then
	# The old release's commands meet the upgraded nodes. Those that open a node's files are installed with the node.
	[[ $LIFE == held || " $* " == *" --data "* ]] || exec "$OLD_BINARY" "$@"
	exec "$NEW_BINARY" "$@"
fi

# run_until TEXT COMMAND... runs a node until it logs the text.
run_until() {
	local line log node
	exec {log}< <(exec timeout 60 "${@:2}" 2>&1)
	node=$!
	while read -r line; do
		[[ $line == *"node is up"* ]] || echo "$line"
		[[ $line != *"$1"* ]] || kill "$node"
	done <&"$log"
	exec {log}<&-
}

created=.created
[[ ! $* =~ --data\ ([^ ]+) ]] || created+=-${BASH_REMATCH[1]//\//-}
if [[ ! -e $created && " $* " != *" --join "* ]]; then
	run_until "node is up" "$OLD_BINARY" "$@"
	[[ $LIFE == held ]] || run_until "the upgrade is finished" "$NEW_BINARY" "$@"
fi
touch "$created"
[[ $LIFE != held ]] || export NODEDB_HOLD_UPGRADE=true
exec "$NEW_BINARY" "$@"
