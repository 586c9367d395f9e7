#!/usr/bin/env bash
# Takes one step of the changelog's "Before you upgrade": upgrade-steps.sh NAME runs step_NAME. It requires an empty
# folder and a network namespace of its own. OLD_BINARY and NEW_BINARY are the two releases.
set -eEuo pipefail
trap 'echo "line $LINENO failed" >&2; tail -n 5 ./*.log >&2' ERR
ip link set lo up
export PGHOST=127.0.0.1 PGUSER=admin PGDATABASE=app
binary=$OLD_BINARY flags=()

nodedb() { "$binary" "$@"; }
cql() { nodedb shell -e "$@"; }
sql() { psql -X -q -A -t -v ON_ERROR_STOP=1 -v VERBOSITY=verbose -c "$@"; }
await() { until "$@" >/dev/null 2>&1; do kill -0 "$node" && sleep 0.05; done; }

# is ANSWER COMMAND... requires success, and exactly this output.
is() {
	local out
	out=$("${@:2}")
	[[ $out == "$1" ]] || { printf '%s\ngot:  %s\nwant: %s\n' "${*:2}" "$out" "$1" >&2 && return 1; }
}

# says STATUS TEXT COMMAND... requires an exit status, and the text somewhere in the output.
says() {
	local out status=0
	out=$("${@:3}" 2>&1) || status=$?
	[[ $status == "$1" && $out == *"$2"* ]] || { printf '%s\nstatus %s: %s\nwant %s: %s\n' "${*:3}" $status "$out" "$1" "$2" >&2 && return 1; }
}

start() {
	: >node.log # or the wait could find the line of the last start
	"$binary" start --data data --postgres-port 5432 "${flags[@]}" >>out.log 2>>node.log &
	node=$!
	await grep 'node is up' node.log
}

stop() { kill "$node" && wait "$node"; }
install() { stop && binary=$NEW_BINARY; }
restart() { start && await grep 'the upgrade is finished' node.log; }
upgrade() { install && restart; }
refuses() { says 64 "$1" timeout 20 "$binary" start --data data "${flags[@]}"; }

# begin starts the last release with a database and a keyspace.
begin() {
	start
	cql "CREATE DATABASE app; CREATE KEYSPACE ks"
}

step_text_parameters() {
	begin
	sql "CREATE TABLE t (k int PRIMARY KEY, name text); INSERT INTO t VALUES (1, E'an\\nna'), (2, E'B\\x04\\x01ob')"
	upgrade
	is 2 sql "SELECT k FROM t WHERE name ~ '[\x01-\x08]'"
	sql "UPDATE t SET name = 'Bob' WHERE k = 2"
	is "" sql "SELECT k FROM t WHERE name ~ '[\x01-\x08]'"
}

step_replaced_rows() {
	begin
	sql "CREATE TABLE t (k int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a'), (2, 'b')"
	nodedb backup backups
	cql "INSERT INTO app.t (k, v) VALUES (2, 'replaced')"
	upgrade
	nodedb restore backups -d app t --as app.public.before
	is "2|b" sql "SELECT * FROM before EXCEPT SELECT * FROM t"
}

step_timestamps() {
	begin
	sql "CREATE TABLE t (k int PRIMARY KEY, at timestamptz); INSERT INTO t VALUES (1, '1965-03-01Z'), (2, '1970-06-01Z')"
	cql "INSERT INTO app.t (k, at) VALUES (3, 1700000000123); INSERT INTO app.t (k, at) VALUES (4, -1000000000000)"
	upgrade
	local wrong="at BETWEEN '1969-12-01Z' AND '1970-03-01Z'"
	is $'3\n4' sql "SELECT k FROM t WHERE $wrong ORDER BY k"
	sql "UPDATE t SET at = to_timestamp(extract(epoch FROM at) * 1000) WHERE $wrong"
	is $'1965-03-01 00:00:00+00\n1970-06-01 00:00:00+00\n2023-11-14 22:13:20.123+00\n1938-04-24 22:13:20+00' sql "SELECT at FROM t ORDER BY k"
}

step_dates() {
	begin
	cql "CREATE TABLE ks.t (k int PRIMARY KEY, at timestamp, day date)"
	local k=0 at wrong="at < '1970-01-01Z' AND day - 1 = (at AT TIME ZONE 'UTC')::date"
	for at in '1969-07-20 00:00Z' '1969-07-20 23:17Z' '2020-07-20 23:17Z'; do
		cql "INSERT INTO ks.t (k, at, day) VALUES ($((++k)), '$at', to_date((timestamp) '$at'))"
	done
	upgrade
	export PGTZ=Europe/Berlin
	is "2|1969-07-21" sql "SELECT k, day FROM t WHERE $wrong" -d ks
	sql "UPDATE t SET day = day - 1 WHERE $wrong" -d ks
	is $'1969-07-20\n1969-07-20\n2020-07-20' sql "SELECT day FROM t ORDER BY k" -d ks
}

step_integers() {
	begin
	cql "CREATE TABLE ks.t (k int PRIMARY KEY, n int); INSERT INTO ks.t (k, n) VALUES (1, 2000000000), (2, 2000000000)"
	says 0 -294967296 cql "SELECT sum(n) FROM ks.t"
	upgrade
	says 2 "out of range" cql "SELECT n + n FROM ks.t"
	says 0 4000000000 cql "SELECT sum(CAST(n AS bigint)) FROM ks.t"
	says 0 4000000000 cql "SELECT sum(CAST(n AS varint)) FROM ks.t"
}

step_loaded_files() {
	begin
	cql "CREATE TABLE ks.t (k int PRIMARY KEY, name text)"
	printf 'k,name\n1,Gda\xf1sk\n2,NA\n' >t.csv # in Windows-1250
	nodedb load t.csv --table ks.t
	upgrade
	says 0 "1,Gdañsk" nodedb unload - --table ks.t
	nodedb load t.csv --table ks.t --overwrite --encoding windows-1250
	is $'Gdańsk\nNA' sql "SELECT name FROM t ORDER BY k" -d ks
}

# expire_points leaves two points of ten days ago only in the rollups, and one of today.
expire_points() {
	cql "CREATE TABLE ks.cpu (host text, at timestamp, v int, PRIMARY KEY (host, at))
		WITH series = {'window': '1d', 'keep': '30d', 'rollup': '1h', 'keep_rollup': '730d'}"
	day=$(date -u -d '10 days ago' +%F)
	cql "INSERT INTO ks.cpu (host, at, v) VALUES ('a', '$day 01:00Z', 1), ('a', '$day 02:00Z', 2), ('a', '$(date -u +%FT%TZ)', 4)"
	cql "ALTER TABLE ks.cpu WITH series = {'keep': '2d'}"
	await is 4 sql "SELECT v FROM cpu" -d ks
}

total() { sql "SELECT sum(v) FROM cpu WHERE at >= '$day 00:00Z'" -d ks; }

step_deleted_points() {
	begin
	expire_points
	local delete="DELETE FROM ks.cpu WHERE host = 'a' AND at >= '$day 01:00Z' AND at < '$day 02:00Z'"
	cql "$delete"
	upgrade
	is 7 total
	cql "$delete"
	is 6 total
}

# hashes_in BACKUP uses the last release's command, which restores all roles that a backup has.
hashes_in() {
	cql "DROP TABLE ks.t; DROP ROLE IF EXISTS clerk" >&2
	"$OLD_BINARY" restore "$1" ks.t --roles >&2
	sql "SELECT count(salted_hash) FROM system_auth.roles WHERE role = 'clerk'"
}

step_partial_backups() {
	begin
	cql "CREATE ROLE clerk WITH PASSWORD = 'secret' AND LOGIN = true; CREATE TABLE ks.t (k int PRIMARY KEY)"
	nodedb backup old ks.t
	upgrade
	nodedb backup new ks.t
	is 1 hashes_in old
	is 0 hashes_in new
}

step_open_nodes() {
	ip address add 192.0.2.1/32 dev lo
	echo 'listen: 192.0.2.1' >nodedb.yaml
	flags=(--config nodedb.yaml)
	start
	install
	says 3 "can be reached from other machines" nodedb doctor --config nodedb.yaml
	refuses --allow-insecure
	echo 'allow_insecure: true' >>nodedb.yaml
	binary=$OLD_BINARY
	start
	upgrade
}

step_own_ca() {
	local key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2)
	openssl req -x509 "${key[@]}" -subj /CN=company -keyout ca.key -out ca.pem
	openssl req -x509 "${key[@]}" -subj /CN=db1 -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key \
		-addext basicConstraints=CA:false -addext extendedKeyUsage=serverAuth,clientAuth \
		-addext subjectAltName=DNS:db1.example.com,IP:127.0.0.1
	printf '%s\n' 'secure: true' 'tls_ca: ca.pem' 'tls_cert: node.pem' 'tls_key: node.key' 'join: [127.0.0.1]' >nodedb.yaml
	flags=(--config nodedb.yaml)
	start
	install
	refuses db1.example.com
	printf '%s\n' 'tls_node_names: ["*.example.com"]' 'require_client_auth: true' 'certificate_roles: true' >>nodedb.yaml
	binary=$OLD_BINARY
	start
	install
	refuses certificate_role_names
	echo 'certificate_role_names: [app]' >>nodedb.yaml
	restart
}

step_renamed_settings() {
	printf '%s\n' "backup_place: $PWD/backups" 'join_without: []' 'http_names: [db.example.com]' 'sql_block_cache_size: 64MiB' \
		'hot_partition_copy_rate: 0' >nodedb.yaml
	flags=(--config nodedb.yaml)
	start
	install
	refuses "is not a setting"
	sed -i 's/^backup_place/backup_destination/; s/^join_without/ignore_dead_nodes/; s/^http_names/http_allowed_hosts/
		s/^sql_block_cache_size/sql_columnar_cache_size/; /^hot_partition_copy_rate/d' nodedb.yaml
	restart
	says 0 db.example.com nodedb settings http_allowed_hosts
}

step_private_files() {
	begin
	install
	chmod -R go+rX data
	restart
	is "" find data -maxdepth 0 -perm /077
	tar -c -f copy.tar --warning=no-file-changed data || [[ $? == 1 ]] # 1: a file has changed meanwhile
}

step_change_readers() {
	flags=(--authenticator PasswordAuthenticator --authorizer CassandraAuthorizer)
	start
	await grep -i password out.log
	export NODEDB_USERNAME=admin NODEDB_PASSWORD
	NODEDB_PASSWORD=$(grep -i -m 1 password out.log | awk '{print $NF}')
	cql "CREATE KEYSPACE ks WITH point_in_time_recovery = true; CREATE TABLE ks.a (k int PRIMARY KEY); CREATE TABLE ks.b (k int PRIMARY KEY);
		CREATE ROLE reader WITH PASSWORD = 'secret' AND LOGIN = true; GRANT SELECT ON KEYSPACE ks TO reader;
		INSERT INTO ks.a (k) VALUES (41); INSERT INTO ks.b (k) VALUES (42); ALTER TABLE ks.b WITH cdc = true"
	upgrade
	local reader=(--until now --json -u reader -p secret)
	says 1 "Only superusers may read the change log" nodedb changes ks.a --from earliest "${reader[@]}"
	says 0 '"k":42' nodedb changes ks.b --from earliest "${reader[@]}"
	cql "ALTER TABLE ks.a WITH cdc = true"
	says 0 '"k":41' nodedb changes ks.a --from snapshot "${reader[@]}"
}

step_upserts() {
	begin
	sql "CREATE TABLE t (k int PRIMARY KEY, v int)"
	cql "UPDATE app.t SET v = 0 WHERE k = 1; INSERT INTO app.t (k, v) VALUES (1, 1)"
	upgrade
	says 2 "duplicate key" cql "INSERT INTO app.t (k, v) VALUES (1, 2)"
	cql "UPDATE app.t SET v = 2 WHERE k = 2"
	is "1|1" sql "SELECT * FROM t"
	cql "INSERT INTO app.t (k, v) VALUES (1, 3) USING UPSERT; UPDATE app.t USING UPSERT SET v = 4 WHERE k = 2"
	is $'1|3\n2|4' sql "SELECT * FROM t ORDER BY k"
	cql "INSERT INTO app.t (k, v) VALUES (1, 5) ON CONFLICT (k) DO UPDATE SET v = excluded.v"
	is 5 sql "SELECT v FROM t WHERE k = 1"
}

step_plain_transactions() {
	begin
	cql "CREATE TABLE ks.t (k int PRIMARY KEY, n int); INSERT INTO ks.t (k, n) VALUES (1, 0), (2, 0)"
	local first="UPDATE t SET n = n + 1 WHERE k = 1" second="UPDATE t SET n = n + 1 WHERE k = 2"
	sql BEGIN -c "$first" -c "$second" -c COMMIT -d ks
	upgrade
	says 1 "must stay in one partition" sql BEGIN -c "$first" -c "$second" -c COMMIT -d ks
	local upsert="INSERT INTO t VALUES (1, 0), (2, 0) ON CONFLICT (k) DO UPDATE SET n = t.n"
	says 1 "must stay in one partition" sql "$upsert; $upsert" -d ks
	sql "$first" -c "$second" -c "$upsert" -d ks
	sql BEGIN -c "SELECT * FROM t" -c COMMIT -c BEGIN -c "INSERT INTO t VALUES (3, 0), (4, 0)" -c COMMIT -d ks
	cql "ALTER TABLE ks.t WITH transactional_mode = 'full'"
	await sql BEGIN -c "$first" -c "$second" -c COMMIT -d ks
	sql "$upsert; $upsert" -d ks
	is "4|6" sql "SELECT count(*), sum(n) FROM t" -d ks
}

step_loose_indexes() {
	begin
	cql "CREATE TABLE ks.t (k int PRIMARY KEY, name text); CREATE INDEX ON ks.t (name) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'};
		INSERT INTO ks.t (k, name) VALUES (1, 'ann'), (2, 'Ann')"
	is 1 sql "SELECT k FROM t WHERE name = 'ann' ORDER BY k" -d ks
	upgrade
	is $'1\n2' sql "SELECT k FROM t WHERE name = 'ann' ORDER BY k" -d ks
	is 1 sql "SELECT k FROM t WHERE name::text = 'ann' ORDER BY k" -d ks
}

step_deletes_of_rollups() {
	begin
	expire_points
	upgrade
	cql "DELETE FROM ks.cpu WHERE host = 'a' AND at >= '$(date -u -d yesterday +%F) 00:00Z'"
	is 3 total
	cql "DELETE FROM ks.cpu WHERE host = 'a'"
	is "" total
}

step_nulls_in_files() {
	begin
	cql "CREATE TABLE ks.t (k int PRIMARY KEY, n int, name text); INSERT INTO ks.t (k, n, name) VALUES (1, 7, 'Ann')"
	printf 'k,n,name\n1,,NA\n' >t.csv
	nodedb load t.csv --table ks.t
	upgrade
	is "1|7|Ann" sql "SELECT k, n, name FROM t" -d ks
	nodedb load t.csv --table ks.t --skip-nulls --null NA
	is "1|7|Ann" sql "SELECT k, n, name FROM t" -d ks
	nodedb load t.csv --table ks.t
	is "1||NA" sql "SELECT k, n, name FROM t" -d ks
}

copies() { nodedb undrop | grep -c 'ks[.]'; }

step_dropped_tables() {
	begin
	cql "CREATE TABLE ks.first (k int PRIMARY KEY); CREATE TABLE ks.second (k int PRIMARY KEY);
		INSERT INTO ks.first (k) VALUES (1); INSERT INTO ks.second (k) VALUES (1)"
	upgrade
	cql "DROP TABLE ks.first"
	await says 0 ks.first nodedb undrop
	nodedb clearsnapshot --all
	says 1 0 copies
	stop
	echo 'auto_snapshot: false' >nodedb.yaml
	flags=(--config nodedb.yaml)
	start
	cql "TRUNCATE ks.second"
	says 1 0 copies
}

step_settings() {
	start
	upgrade
	nodedb settings --local read_request_timeout=7s
	nodedb settings write_request_timeout=9s
	stop
	start
	says 0 5s nodedb settings read_request_timeout
	says 0 9s nodedb settings write_request_timeout
}

step_shell_scripts() {
	begin
	printf '%s\n' 'SELECT * FROM ks.missing;' 'SELECT 6 * 7;' >script.cql
	says 2 42 nodedb shell -f script.cql
	upgrade
	says 2 "stopped at the first error" nodedb shell -f script.cql
	says 2 42 nodedb shell -f script.cql --continue-on-error
}

"step_$1"
