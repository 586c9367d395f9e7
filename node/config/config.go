// Package config is the validated configuration of a node: one strict YAML file, flags and NODEDB_* variables, all with the same names. It
// may import query/cql/guardrails, vnodes and vnodes/base/spelling. Start reading at Config.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/spelling"
)

// ErrConfig says that a setting is unknown or invalid; the text names the file and line, flag or variable.
var ErrConfig = errors.New("configuration")

// Duration is a time.Duration written as Cassandra writes them: 10s, 500ms, 3h.
type Duration time.Duration

// Size is a number of bytes, written as ParseSize reads it.
type Size = int64

// Share is a number from 0 to 1.
type Share float64

// Guardrails are the settings that bound what clients may ask for.
type Guardrails = guardrails.Settings

// Config is everything a node can be told. Names and units are Cassandra's where the meaning is the same; a flag is the key with hyphens, a
// variable is NODEDB_ and the key in capitals. A flag wins over a variable, a variable over the file, the file over the default.
// Current adds what changes while the node runs.
//
// A topic tag applies to its field and to the following ones, up to the next such tag.
type Config struct {
	ClusterName string `key:"cluster_name" default:"nodedb" topic:"Cluster" help:"name of the cluster; a node with another cluster name cannot join"`
	Listen      string `key:"listen" default:"127.0.0.1" topic:"Network" help:"address to listen on: an IP address, a host name, a network interface, or 0.0.0.0 or :: for all"`
	// Advertise and the next two are what other nodes, drivers and commands connect to: see docs/operating/networking.md.
	Advertise       string `key:"advertise" default:"" help:"HOST[:PORT] that other nodes connect to; if empty, the listen address, or for 0.0.0.0 the address that routes to the seed nodes"`
	AdvertiseClient string `key:"advertise_client" default:"" help:"HOST[:PORT] that drivers connect to; if empty, the host of advertise"`
	AdvertiseHTTP   string `key:"advertise_http" default:"" help:"HOST[:PORT] that commands such as nodedb backup connect to; if empty, the host of advertise"`
	// Data holds everything that outlives the process. It is locked while a node runs on it.
	Data string `key:"data" default:"./nodedb-data" topic:"Storage" help:"data directory; it is created if it does not exist"`
	// Tablespaces are further directories for SSTables: see docs/operating/tablespaces.md.
	Tablespaces []string `key:"tablespaces" default:"" help:"further directories that tables can be placed in, each NAME=DIRECTORY"`
	// Join is the founding list: see DESIGN.md of gossip/metalog. A member uses it to find members that have moved.
	Join []string `key:"join" default:"" topic:"Cluster" help:"seed nodes, each HOST[:PORT]; the node joins their cluster, or bootstraps a new one with them; a host name may resolve to several nodes"`
	// BootstrapExpect keeps nodes that each resolve a service's name to a part of its addresses from bootstrapping several clusters.
	BootstrapExpect int `key:"bootstrap_expect" default:"0" help:"number of seed nodes, a majority of which must be up to bootstrap a cluster; 0 means the number of entries in join, or 3 if join is a single host name"`
	// JoinWithout: what only these have is lost, of what this node takes over. It waits for them otherwise.
	JoinWithout []string `key:"ignore_dead_nodes" default:"" help:"addresses of permanently lost nodes that this node does not wait for while it joins; data that only they had is lost"`
	// Replace: the one that is gone must be a member still; this node takes its tokens, and may have its address.
	Replace string `key:"replace" default:"" help:"address or host ID of a permanently lost node that this node replaces"`
	// ReuseAddress: without it, a new single node stops when another cluster expects a member at its address.
	ReuseAddress bool `key:"reuse_address" default:"false" help:"keep serving as a new cluster although another cluster still has a member at this node's address"`
	// Rebalance: with manual this node waits, once it is a member, until somebody applies the plan.
	Rebalance  string `key:"rebalance" default:"auto" one:"auto manual" help:"when a new node streams its data: as soon as it joins (auto), or after nodedb ring apply (manual)"`
	Datacenter string `key:"datacenter" default:"datacenter1" help:"datacenter of this node"`
	Rack       string `key:"rack" default:"rack1" help:"rack of this node"`
	// Weight: a machine twice as big takes twice the data and requests. By default a node that joins has as much for its cores and memory as the others have for theirs, and keeps that.
	Weight string `key:"weight" default:"" help:"ownership relative to other nodes: 1 is normal, 2 is twice the data, 0 is a coordinator without data; if empty, it is derived from CPU cores and memory when the node joins"`
	// NumTokens is Weight in tokens: UsualTokens are one.
	NumTokens   int  `key:"num_tokens" default:"0" help:"number of tokens (vnodes), 1 to 1024, where 16 equals a weight of 1; overrides weight unless it is 0"`
	HoldUpgrade bool `key:"hold_upgrade" default:"false" help:"hold the cluster's upgrade to this release until nodedb upgrade finish, so that nodes can go back"`

	// IgnoreClusterSettings lets a node differ for good, and start although a value of the cluster keeps it from working.
	IgnoreClusterSettings []string `key:"ignore_cluster_settings" default:"" help:"settings for which this node keeps its own value although the cluster has one, or all"`

	// InternodeCompression: a connection is compressed if the settings of both its nodes include it.
	InternodeCompression string `key:"internode_compression" default:"dc" one:"none dc all" topic:"Network" help:"which traffic between nodes is compressed: that between datacenters (dc), all, or none"`

	NativeTransportPort int `key:"native_transport_port" default:"9042" topic:"Network" help:"port for CQL drivers; 0 picks a free port"`
	StoragePort         int `key:"storage_port" default:"7000" help:"TCP port for traffic between nodes; 0 picks a free port"`
	GossipPort          int `key:"gossip_port" default:"7001" help:"TCP and UDP port for gossip and failure detection; 0 picks a free port"`
	HTTPPort            int `key:"http_port" default:"8181" help:"port for the HTTP API, the web console and metrics; 0 picks a free port"`
	PostgresPort        int `key:"postgres_port" default:"0" help:"port for PostgreSQL clients such as psql and JDBC, usually 5432; 0 disables it"`
	S3Port              int `key:"s3_port" default:"0" help:"port for S3 clients, which store large objects; 0 disables it"`
	DynamoDBPort        int `key:"dynamodb_port" default:"0" help:"port for DynamoDB clients such as the AWS SDKs, usually 8000; 0 disables it"`

	// HTTPNames keep web pages out whose own name is pointed at this node's address: a browser would let them read the answers. On a loopback address no other name is
	// answered; elsewhere any is until some are given here.
	HTTPNames []string `key:"http_allowed_hosts" default:"" help:"host names accepted in the Host header of HTTP requests, besides IP addresses and localhost; if empty, a node on a loopback address accepts no other name, and other nodes accept any"`
	// HTTPOrigins are as the user wrote them. Origins returns them as browsers do.
	HTTPOrigins []string `key:"http_allowed_origins" default:"" help:"origins of the web applications that may call the HTTP API from a browser (CORS), such as https://app.example.com; none by default"`

	// AutoFailover: see docs/operating/datacenters.md.
	AutoFailover bool `key:"auto_failover" live:"yes" default:"false" topic:"Cluster" help:"put a datacenter on standby when it has been unreachable for 10 s, if a majority of the metadata voters is reachable and no acknowledged write can be lost; set it on all nodes"`

	InitScripts string `key:"init_scripts" default:"" topic:"Cluster" help:"directory whose *.cql files run once, when a new cluster starts"`

	// CAKey changes the defaults as Secure does, so every source can make an exception.
	CAKey string `key:"ca_key" default:"" topic:"Security" help:"enable authentication, authorization and TLS with this file from nodedb cert ca, the same on all nodes"`
	// Secure sets authenticator, authorizer and both kinds of encryption, in the source (file, variables or flags) that names it.
	Secure        bool `key:"secure" default:"false" help:"enable authentication, authorization and TLS, with tls_cert; without it, a single node creates its CA key in DATA/tls"`
	AllowInsecure bool `key:"allow_insecure" default:"false" help:"run without logins or TLS although other machines can connect, or although this node or its cluster had them"`

	// Authenticator and Authorizer have Cassandra's names. Without both, whoever reaches the ports may do everything.
	Authenticator string `key:"authenticator" default:"AllowAllAuthenticator" one:"AllowAllAuthenticator PasswordAuthenticator" help:"how clients are authenticated; PasswordAuthenticator requires a role name and a password"`
	Authorizer    string `key:"authorizer" default:"AllowAllAuthorizer" one:"AllowAllAuthorizer CassandraAuthorizer" help:"how requests are authorized; CassandraAuthorizer enforces the permissions set with GRANT"`

	// AuditLog has a line of JSON for each event: who, when, from where, what kind, of which tables, and the error's name. Statements that are kept cost more: each is told of when it has ended.
	AuditLog        string   `key:"audit_log" default:"" help:"file for the audit log, which records who did what but no values; empty disables it"`
	AuditRoles      []string `key:"audit_roles" default:"" help:"roles to audit; if empty, all"`
	AuditKeyspaces  []string `key:"audit_keyspaces" default:"" help:"keyspaces to audit; if empty, all"`
	AuditCategories []string `key:"audit_categories" default:"" help:"categories to audit, from QUERY, DML, DDL, DCL, AUTH, OTHER, ERROR and ADMIN; if empty, all"`

	// TLSCert and the other files are read again when they change. A node has one certificate for clients and nodes.
	TLSCert string `key:"tls_cert" default:"" help:"PEM file with this node's certificate; nodedb cert creates one"`
	TLSKey  string `key:"tls_key" default:"" help:"PEM file with the private key of tls_cert"`
	TLSCA   string `key:"tls_ca" default:"" help:"PEM file with the CA certificates that verify other nodes and client certificates"`

	TLSNodeNames []string `key:"tls_node_names" default:"" help:"names of the certificates that may act as nodes: DNS names, IP addresses, URIs or CN=NAME, with * as a wildcard; a cluster requires it unless its CA is from nodedb cert"`
	TLSSAN       []string `key:"tls_san" default:"" help:"further host names and addresses for the certificate that the node issues itself, such as a load balancer's"`

	ClusterSecretGeneration int `key:"cluster_secret_generation" default:"0" live:"yes" help:"raise it on any node to replace the cluster's secret, which ends all tokens and access keys"`

	// ClientEncryption is that of CQL and HTTP. With optional one port takes both, so that clients can change one after the other.
	ClientEncryption  string `key:"client_encryption" default:"none" one:"none optional required" help:"TLS for clients; optional accepts connections with and without TLS on the same port"`
	RequireClientAuth bool   `key:"require_client_auth" default:"false" help:"require clients to present a certificate signed by tls_ca (mutual TLS)"`

	CertificateRoleNames []string `key:"certificate_role_names" default:"" help:"the only roles that may log in by certificate; certificate_roles requires it unless the CA is from nodedb cert"`

	CertificateRoles       bool   `key:"certificate_roles" default:"false" help:"log a client in without a password, as the role named by its certificate's common name"`
	NativeTransportPortSSL int    `key:"native_transport_port_ssl" default:"0" help:"second CQL port that accepts only TLS, such as 9142; 0 disables it"`
	EncryptionKeyFile      string `key:"encryption_key_file" default:"" help:"enable encryption at rest with the key on the first line of this file; previous keys go on the following lines"`
	EncryptionKeyCommand   string `key:"encryption_key_command" default:"" help:"shell command that prints the keys, as an alternative to encryption_key_file"`
	// InternodeEncryption: an open cluster gets there node by node, by way of optional.
	InternodeEncryption string `key:"internode_encryption" default:"none" one:"none optional all" help:"TLS between nodes, including gossip; optional uses TLS with the nodes that support it; required is a synonym of all"`

	// CommitlogSync: batch acknowledges a write once it is on disk; periodic once the operating system has it, and can lose CommitlogSyncPeriod of
	// acknowledged writes when all replicas lose power together.
	CommitlogSync       string   `key:"commitlog_sync" default:"batch" one:"batch periodic" topic:"Storage" help:"when a write is acknowledged: after the commit log is synced to disk (batch), or once the operating system has it (periodic), which can lose recent writes in a power failure"`
	CommitlogSyncPeriod Duration `key:"commitlog_sync_period" default:"10s" help:"interval between syncs when commitlog_sync is periodic"`
	CacheSize           Size     `key:"cache_size" default:"0" help:"size of the block cache; 0 means 1/8 of the memory limit of the machine, the container or GOMEMLIMIT"`
	// RowCacheSize: by default a 64th of the memory. It fills as rows are read.
	RowCacheSize Size `key:"row_cache_size" default:"0" help:"size of the cache for single-row reads; 0 means 1/64 of memory; any other value below 1MiB disables it"`

	WriteRequestTimeout Duration `key:"write_request_timeout" live:"yes" default:"2s" topic:"Requests" help:"how long a coordinator waits for replicas to acknowledge a write"`
	ReadRequestTimeout  Duration `key:"read_request_timeout" live:"yes" default:"5s" help:"how long a coordinator waits for a single-partition read"`
	RangeRequestTimeout Duration `key:"range_request_timeout" live:"yes" default:"10s" help:"how long a coordinator waits for one page of a range scan"`
	DrainWait           Duration `key:"drain_wait" zero:"yes" default:"8s" help:"how long a stopping node fails /readyz but still serves, if a load balancer has probed it in the last minute; 0s: no wait"`
	DrainTimeout        Duration `key:"drain_timeout" default:"10s" help:"how long a stopping node then waits for running requests and open transactions"`

	HotPartitionThreshold int `key:"hot_partition_threshold" live:"yes" default:"4" help:"number of requests in flight for one partition on this node, above which its reads share trips to the replicas and its writes are combined; 0 disables both"`

	MaxHintWindow       Duration `key:"max_hint_window" live:"yes" default:"3h" topic:"Hints, streaming and repair" help:"how long hints for an unreachable node are kept; older hints are dropped"`
	MaxHintsSizePerHost Size     `key:"max_hints_size_per_host" live:"yes" default:"1GiB" help:"maximum size of the hints for one unreachable node; further hints are dropped"`
	HintedHandoffRate   Size     `key:"hinted_handoff_throttle" live:"yes" default:"32MiB" help:"maximum rate of hint replay to one node, in bytes per second"`

	// StreamThroughput bounds the sorted files that this node gives to all that take ranges over. More ends a move sooner, and leaves requests less of disk and network.
	StreamThroughput Size `key:"stream_throughput_outbound" live:"yes" default:"256MiB" help:"maximum rate at which this node streams data to other nodes, in bytes per second; 0 for unlimited"`

	// SpanSize and SpanBalanceInterval count on the node that balances, which may be any: give all nodes the same.
	SpanSize            Size     `key:"span_size" live:"yes" default:"1GiB" help:"size on disk above which a span of an ordered table is split"`
	SpanBalanceInterval Duration `key:"span_balance_interval" zero:"yes" live:"yes" default:"1m" help:"how often the spans of ordered tables are split, merged and moved by size and load; 0 disables that"`

	// AcceptDataLoss counts only while the node joins.
	AcceptDataLoss bool `key:"accept_data_loss" default:"false" topic:"Cluster" help:"join although the nodes in replace or ignore_dead_nodes may have the only copy of some rows"`

	// AutoSnapshot keeps the space of what is dropped until AutoSnapshotTTL has passed. A table opts out by allow_auto_snapshot = false.
	AutoSnapshot    bool     `key:"auto_snapshot" live:"yes" default:"true" topic:"Backup" help:"keep a copy of the rows that DROP, TRUNCATE or a shorter keep deletes; see nodedb undrop"`
	AutoSnapshotTTL Duration `key:"auto_snapshot_ttl" live:"yes" default:"168h" help:"how long an automatic snapshot is kept, unless the disk runs short"`
	// SnapshotBeforeCleanup is off, because other nodes have those rows, and nodes are often added to free this space.
	SnapshotBeforeCleanup bool `key:"snapshot_before_cleanup" live:"yes" default:"false" help:"take an automatic snapshot before deleting ranges that have moved to other nodes"`

	// BackupPlace gets one backup of the whole cluster at each time, however many nodes share it.
	BackupPlace string   `key:"backup_destination" default:"" help:"directory or s3://BUCKET/PREFIX for scheduled backups of the whole cluster; nodes that share it take turns; empty disables them"`
	BackupAt    []string `key:"backup_at" live:"yes" default:"03:00" help:"times of day for scheduled backups, as HH:MM in UTC"`
	BackupKeep  int      `key:"backup_keep" live:"yes" default:"7" help:"number of scheduled backups to keep; 0 keeps all"`
	// BackupTrustDestination passes --trust-destination to scheduled backups.
	BackupTrustDestination bool `key:"backup_trust_destination" live:"yes" default:"false" help:"scheduled backups reuse the files of earlier backups without reading them again"`
	// BackupLogInterval bounds what a restore to a time can lack.
	BackupLogInterval Duration `key:"backup_log_interval" zero:"yes" live:"yes" default:"5m" help:"how often the change logs are archived in backup_destination, for nodedb restore --to; 0s: only with each backup"`

	// BatchlogReplayRate bounds what this node writes again of logged batches whose coordinators died.
	BatchlogReplayRate Size `key:"batchlog_replay_throttle" live:"yes" default:"1MiB" topic:"Hints, streaming and repair" help:"maximum rate at which logged batches of failed coordinators are replayed, in bytes per second"`

	// PaxosPurgeGracePeriod: what replicas keep of a partition's conditional writes goes once it has rested so long. Half of it is also how old a proposal may become, and how far
	// clocks may differ: seconds are enough for that.
	PaxosPurgeGracePeriod Duration `key:"paxos_purge_grace_period" default:"24h" topic:"Storage" help:"how long a partition's Paxos state is kept after its last lightweight transaction; at least 1m"`

	// AntiEntropyTarget: every range of every table is compared with its other owners once in about this time. Smaller finds differences sooner; a comparison
	// reads the whole table on each owner.
	AntiEntropyTarget Duration `key:"anti_entropy_target" default:"24h" topic:"Hints, streaming and repair" help:"period within which background repair compares and repairs all replicas"`
	// AntiEntropyGrace: sooner, a comparison would move what hints are about to bring; later, the node lacks for longer what hints don't.
	AntiEntropyGrace Duration `key:"anti_entropy_grace" default:"10s" help:"delay before a node that came back up is repaired, so that hints are replayed first"`
	// AntiEntropyThrottle bounds what this node reads for comparisons, its own and others'.
	AntiEntropyThrottle Size `key:"anti_entropy_throttle" live:"yes" default:"32MiB" help:"maximum rate at which repair reads data on this node, in bytes per second; 0 means unlimited"`

	// Purge: off on one node stops it in the whole cluster. What is purged stays so.
	Purge string `key:"purge" default:"on" one:"on off" topic:"Storage" help:"whether tombstones and expired rows are removed from disk after gc_grace_seconds and a repair; off on one node stops purging in the whole cluster"`
	// PurgeInterval has to be more than clients' clocks lag and their writes take: a write that is older may have to reopen its table.
	PurgeInterval Duration `key:"purge_interval" default:"1m" help:"how often tables are checked for data to purge; also the minimum effective gc_grace_seconds"`
	// AcceptOutdatedData is for a disaster in which an old copy of a directory is all there is.
	AcceptOutdatedData bool `key:"accept_outdated_data" default:"false" help:"allow a start from an old copy of the data directory; writes may be missing until a repair, and deleted rows may reappear"`

	DiskFailurePolicy string   `key:"disk_failure_policy" default:"heal" one:"heal stop" help:"what a node does about a damaged file: fetch its data from other replicas where that is safe, or stop"`
	DiskFailureLimit  int      `key:"disk_failure_limit" default:"100" help:"how often a node heals damage within a week before it takes itself out of service; replacing itself counts 5 times; 0 means unlimited"`
	ScrubInterval     Duration `key:"scrub_interval" default:"168h" help:"period within which a node verifies the checksums of all of its files"`

	MaxConnections int `key:"native_transport_max_concurrent_connections" default:"4096" topic:"Requests" help:"maximum number of open CQL connections"`
	// MaxFrameSize of a request, uncompressed, in 4KiB to 256MiB. A node keeps up to 32MiB of one connection's requests and of all a 32nd of its memory, at most 256MiB, or one more.
	MaxFrameSize       Size     `key:"native_transport_max_frame_size" default:"16MiB" help:"maximum uncompressed size of a CQL request, 4KiB to 256MiB"`
	QueueTimeout       Duration `key:"native_transport_timeout" default:"400ms" help:"how long a CQL request may wait for a free worker before it fails with OVERLOADED"`
	RequestMemory      Size     `key:"request_memory" default:"0" help:"memory for all requests on this node, over all protocols; 0 means a quarter of memory, at least 256MiB"`
	RequestMemoryLimit Size     `key:"request_memory_limit" default:"0" help:"memory for one request; 0 means half of request_memory, at least 192MiB"`

	MaxActiveSeries int `key:"max_active_series" default:"500000" help:"maximum number of series that line protocol and remote write may send through this node in an hour; points of further series are rejected; 0 means unlimited"`

	// PreparedCacheSize: a statement is taken to cost 4KiB and 64 bytes a character; at most 10,000 are kept. Clients prepare again what was dropped.
	PreparedCacheSize Size `key:"prepared_statements_cache_size" default:"256MiB" help:"memory for prepared statements; the least recently used are evicted"`

	// SQLEnabled: see docs/reference/sql.md.
	SQLEnabled        bool     `key:"sql_enabled" default:"true" topic:"SQL" help:"enable the SQL engine, which runs joins, subqueries and other queries that CQL does not support"`
	SQLMemory         Size     `key:"sql_memory" default:"0" help:"memory for all SQL queries on this node; 0 means an eighth of memory"`
	SQLQueryMemory    Size     `key:"sql_query_memory" default:"0" help:"memory for one SQL query, which spills to disk near this limit; 0 means half of sql_memory"`
	SQLSpillSize      Size     `key:"sql_spill_size" default:"16GiB" help:"disk space that all SQL queries on this node may spill to; 0 disables spilling"`
	SQLBlockCacheSize Size     `key:"sql_columnar_cache_size" default:"0" help:"size of the columnar cache for SQL scans; 0 means 1/16 of memory; any other value below 1MiB disables it"`
	SQLBlockDiskSize  Size     `key:"sql_columnar_cache_disk_size" default:"16GiB" help:"disk space for the columnar cache, which then survives restarts; 0 keeps the cache in memory only"`
	SQLShuffleRows    int      `key:"sql_shuffle_rows" default:"1000000" help:"number of input rows from which a join, GROUP BY, DISTINCT or window is shuffled over all nodes of the datacenter; 0 disables shuffles"`
	SQLRequestTimeout Duration `key:"sql_request_timeout" default:"10m" help:"how long a SQL query may run to produce one page of its result; the default does not limit schema changes and writes of many rows"`

	SlowQueryTimeout Duration `key:"slow_query_log_timeout" live:"yes" default:"500ms" topic:"Logging and tracing" help:"duration from which a statement is recorded in the slow query log"`

	// TraceProbability: a traced request takes none of the fast paths, so a busy node wants a thousandth or less.
	TraceProbability Share    `key:"trace_probability" live:"yes" default:"0" help:"fraction of statements, 0 to 1, that are traced without a client requesting it"`
	OTLPEndpoint     string   `key:"otlp_endpoint" default:"" help:"URL of an OpenTelemetry collector that receives traces over HTTP, such as http://127.0.0.1:4318; empty disables the export"`
	OTLPHeaders      []string `key:"otlp_headers" default:"" help:"HTTP headers for otlp_endpoint, each NAME=VALUE"`

	LogLevel  string `key:"log_level" live:"yes" default:"info" one:"debug info warn error" help:"lowest severity that is logged"`
	LogFormat string `key:"log_format" default:"text" one:"text json" help:"format of the log, which is written to standard error"`

	Guardrails

	sources map[string]Source // of the settings that Load has found; copies share it
	reading Source            // what Load is reading; "" afterwards
}

// Key describes one setting, for flags and documentation.
type Key struct {
	Name, Default, Help string
	List                bool
}

// Flag is the setting's command-line name.
func (k Key) Flag() string { return strings.ReplaceAll(k.Name, "_", "-") }

// Variable is the setting's environment name.
func (k Key) Variable() string { return "NODEDB_" + strings.ToUpper(k.Name) }

// fields are those of Config that are settings.
var fields = slices.DeleteFunc(reflect.VisibleFields(reflect.TypeFor[Config]()), func(f reflect.StructField) bool {
	return f.Anonymous || !f.IsExported()
})

// Keys lists all settings in the order of Config.
func Keys() []Key {
	var keys []Key
	for _, f := range fields {
		keys = append(keys, keyOf(f))
	}
	return keys
}

func keyOf(f reflect.StructField) Key {
	return Key{
		Name: f.Tag.Get("key"), Default: f.Tag.Get("default"), Help: f.Tag.Get("help"),
		List: f.Type.Kind() == reflect.Slice,
	}
}

// Default is the configuration that nothing was said about.
func Default() *Config {
	c := &Config{}
	for _, k := range Keys() {
		if err := c.Set(k.Name, k.Default); err != nil {
			panic(err) // a default in this file is wrong
		}
	}
	return c
}

// Set gives a setting its value from text.
func (c *Config) Set(name, text string) error {
	f, ok := fieldsByName[name]
	if !ok {
		return Known(name)
	}
	text, err := oneOf(f.Tag.Get("one"), canonical(name, strings.TrimSpace(text)))
	field := reflect.ValueOf(c).Elem().FieldByIndex(f.Index)
	if d, invalid := time.ParseDuration(text); f.Tag.Get("zero") != "" && invalid == nil && d == 0 {
		field.SetZero() // other durations must be positive
	} else if err == nil {
		err = setField(field, text)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	c.noteSource(name)
	return nil
}

// Values returns all settings by name, in the form that Set accepts.
func (c *Config) Values() map[string]string {
	values, v := map[string]string{}, reflect.ValueOf(c).Elem()
	for _, f := range fields {
		values[keyOf(f).Name] = textOf(v.FieldByIndex(f.Index).Interface())
	}
	if c.EncryptionKeyCommand != "" {
		values["encryption_key_command"] = "<REDACTED>" // it may hold a secret
	}
	if len(c.OTLPHeaders) > 0 {
		values["otlp_headers"] = "<REDACTED>"
	}
	return values
}

func textOf(value any) string {
	switch v := value.(type) {
	case []string:
		return strings.Join(v, ",")
	case Duration:
		return time.Duration(v).String()
	case Size:
		for _, u := range []struct {
			suffix string
			bytes  Size
		}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}} {
			if v > 0 && v%u.bytes == 0 {
				return strconv.FormatInt(int64(v/u.bytes), 10) + u.suffix
			}
		}
		return strconv.FormatInt(int64(v), 10)
	}
	return fmt.Sprint(value)
}

// booleans are the words for a setting that is on or off, in lower case.
var booleans = map[string]bool{"true": true, "yes": true, "on": true, "1": true, "false": false, "no": false, "off": false, "0": false}

func setField(f reflect.Value, text string) error {
	switch p := f.Addr().Interface().(type) {
	case *string:
		*p = text
	case *int:
		n, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("expected a whole number, got %q", text)
		}
		*p = n
	case *Share:
		x, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(x) || x < 0 || x > 1 {
			return fmt.Errorf("expected a number from 0 to 1, got %q", text)
		}
		*p = Share(x)
	case *bool:
		on, ok := booleans[strings.ToLower(text)]
		if !ok {
			return fmt.Errorf("expected true or false, got %q", text)
		}
		*p = on
	case *[]string:
		*p = nil
		for _, item := range strings.Split(text, ",") {
			if item = strings.TrimSpace(item); item != "" {
				*p = append(*p, item)
			}
		}
	case *Duration:
		d, err := time.ParseDuration(text)
		if err != nil || d <= 0 {
			return fmt.Errorf("expected a duration such as 10s, 500ms or 3h, got %q", text)
		}
		*p = Duration(d)
	case *Size:
		n, err := ParseSize(text)
		if err != nil {
			return err
		}
		*p = n
	default:
		panic("config: a field of unknown type " + f.Type().String())
	}
	return nil
}

// ParseSize reads the size in any setting or flag, such as 64MiB or 1.5GB. It refuses a comma, which humanize would
// skip, so that 1,5GB doesn't become 15GB. It also refuses a fraction without a unit, which may round to 0.
func ParseSize(text string) (Size, error) {
	size, err := humanize.ParseBytes(text)
	lacksUnit := strings.Contains(text, ".") && strings.Trim(text, "0123456789.") == ""
	if err != nil || size > 1<<62 || strings.Contains(text, ",") || lacksUnit {
		return 0, fmt.Errorf("expected a size such as 64MiB, 1.5GiB or 500MB, got %q", text)
	}
	return Size(size), nil
}

// nearest suggests the setting a wrong name may have meant.
func nearest(name string) string {
	best, at := 4, ""
	for _, k := range Keys() {
		if d := spelling.Distance(name, k.Name, best); d < best {
			best, at = d, k.Name
		}
	}
	if at == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %q?", at)
}

// Validate checks what a single setting can't tell.
func (c *Config) Validate() error {
	switch {
	case c.ClusterName == "":
		return fmt.Errorf("%w: cluster_name is empty; set a name, the same on every node", ErrConfig)
	case c.Data == "":
		return fmt.Errorf("%w: data is empty; set it to the data directory", ErrConfig)
	case c.Datacenter == "" || c.Rack == "":
		return fmt.Errorf("%w: datacenter and rack must not be empty", ErrConfig)
	case c.Replace != "" && !isAddress(c.Replace):
		return fmt.Errorf("%w: replace: expected the IP address or host ID of the lost node, as nodedb status shows it, got %q", ErrConfig, c.Replace)
	case c.Replace != "" && len(c.Join) == 0:
		return fmt.Errorf("%w: replace requires join; set join to the address of a running node", ErrConfig)
	case c.HotPartitionThreshold < 0:
		return fmt.Errorf("%w: hot_partition_threshold: expected 0 or more, got %d", ErrConfig, c.HotPartitionThreshold)
	case c.NumTokens < 0 || c.NumTokens > maxTokens:
		return fmt.Errorf("%w: num_tokens: expected 1 to %d, or 0 to use weight, got %d", ErrConfig, maxTokens, c.NumTokens)
	case !c.goodWeight():
		return fmt.Errorf("%w: weight: expected 0, or %g to %d (1 is normal, 2 is twice the data), got %q", ErrConfig, 1.0/UsualTokens, maxTokens/UsualTokens, c.Weight)
	case c.Authorizer == "CassandraAuthorizer" && c.Authenticator == "AllowAllAuthenticator":
		return fmt.Errorf("%w: authorizer: CassandraAuthorizer requires authentication; set authenticator to PasswordAuthenticator", ErrConfig)
	case c.MaxFrameSize < 4<<10 || c.MaxFrameSize > 256<<20:
		return fmt.Errorf("%w: native_transport_max_frame_size: expected 4KiB to 256MiB, got %d bytes", ErrConfig, c.MaxFrameSize)
	case c.DiskFailureLimit < 0:
		return fmt.Errorf("%w: disk_failure_limit: expected 0 or more, got %d", ErrConfig, c.DiskFailureLimit)
	case c.MaxActiveSeries < 0:
		return fmt.Errorf("%w: max_active_series: expected 0 or more, got %d", ErrConfig, c.MaxActiveSeries)
	case c.BatchSizeFail < 1 || c.BatchSizeFail > 16<<20:
		return fmt.Errorf("%w: batch_size_fail_threshold: expected 1B to 16MiB, got %d bytes", ErrConfig, c.BatchSizeFail)
	case time.Duration(c.PaxosPurgeGracePeriod) < time.Minute:
		return fmt.Errorf("%w: paxos_purge_grace_period: expected 1m or more, got %s", ErrConfig, time.Duration(c.PaxosPurgeGracePeriod))
	case c.RequestMemory != 0 && c.RequestMemory < 1<<20, c.RequestMemoryLimit != 0 && c.RequestMemoryLimit < 1<<20:
		return fmt.Errorf("%w: request_memory and request_memory_limit: expected 0, or 1MiB or more", ErrConfig)
	case c.PreparedCacheSize < 1<<20:
		return fmt.Errorf("%w: prepared_statements_cache_size: expected 1MiB or more, got %d bytes", ErrConfig, c.PreparedCacheSize)
	}
	if err := cmp.Or(c.validateAddresses(), c.validateTLS(), c.validateOTLP(), c.validateBackup()); err != nil {
		return err
	}
	return cmp.Or(c.validatePorts(), c.validateOrigins(), c.validateIgnored())
}

func (c *Config) validateTLS() error {
	if c.CAKey != "" && c.TLSCert+c.TLSKey != "" {
		return fmt.Errorf("%w: ca_key excludes tls_cert and tls_key, because the node issues its own certificate; remove one or the other", ErrConfig)
	}
	if c.CAKey != "" || c.MakesOwnCertificate() {
		withKeys := *c
		withKeys.CAKey, withKeys.TLSSAN = "", nil
		withKeys.TLSCert, withKeys.TLSKey, withKeys.TLSCA = "own", "own", "own"
		return withKeys.validateTLS()
	}
	switch {
	case (c.TLSCert == "") != (c.TLSKey == ""):
		return fmt.Errorf("%w: only one of tls_cert and tls_key is set; set both or neither", ErrConfig)
	case c.ClientEncryption != "none" && c.TLSCert == "":
		return fmt.Errorf("%w: client_encryption: %s requires ca_key, or tls_cert and tls_key; create them with nodedb cert", ErrConfig, c.ClientEncryption)
	case c.InternodeEncryption != "none" && (c.TLSCert == "" || c.TLSCA == ""):
		return fmt.Errorf("%w: internode_encryption: %s requires ca_key, or tls_cert, tls_key and tls_ca; create them with nodedb cert", ErrConfig, c.InternodeEncryption)
	case len(c.TLSNodeNames) > 0 && c.InternodeEncryption == "none":
		return fmt.Errorf("%w: tls_node_names requires internode_encryption", ErrConfig)
	case c.ClusterSecretGeneration < 0 || c.ClusterSecretGeneration > 0 && c.InternodeEncryption != "all":
		return fmt.Errorf("%w: cluster_secret_generation must not be negative, and requires internode_encryption: all", ErrConfig)
	case len(c.TLSSAN) > 0:
		return fmt.Errorf("%w: tls_san requires ca_key; the names of tls_cert are in that file", ErrConfig)
	case len(c.CertificateRoleNames) > 0 && !c.CertificateRoles:
		return fmt.Errorf("%w: certificate_role_names requires certificate_roles: true", ErrConfig)
	case c.CertificateRoles && !c.RequireClientAuth:
		return fmt.Errorf("%w: certificate_roles requires require_client_auth: true", ErrConfig)
	case c.NativeTransportPortSSL < 0 || c.NativeTransportPortSSL > 65535 || c.NativeTransportPortSSL != 0 && c.TLSCert == "":
		return fmt.Errorf("%w: native_transport_port_ssl must be a port from 1 to 65535, and requires tls_cert and tls_key", ErrConfig)
	case c.RequireClientAuth && (c.ClientEncryption != "required" || c.TLSCA == ""):
		return fmt.Errorf("%w: require_client_auth requires client_encryption: required, and tls_ca", ErrConfig)
	}
	return nil
}

// validateOTLP quotes nothing: both settings may hold a secret.
func (c *Config) validateOTLP() error {
	u, err := url.Parse(c.OTLPEndpoint)
	if c.OTLPEndpoint != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "") {
		return fmt.Errorf("%w: otlp_endpoint: expected a URL such as http://127.0.0.1:4318; put credentials in otlp_headers", ErrConfig)
	}
	if slices.ContainsFunc(c.OTLPHeaders, func(h string) bool { return strings.Index(h, "=") < 1 }) {
		return fmt.Errorf("%w: otlp_headers: expected NAME=VALUE", ErrConfig)
	}
	return nil
}

func isAddress(text string) bool {
	_, err := vnodes.ParseHostID(text)
	return err == nil || vnodes.ParseAddress(text).Addr().IsValid()
}

func (c *Config) validatePorts() error {
	seen := map[int]string{}
	for _, p := range []struct {
		name string
		port int
	}{
		{"native_transport_port", c.NativeTransportPort}, {"storage_port", c.StoragePort},
		{"gossip_port", c.GossipPort}, {"http_port", c.HTTPPort},
	} {
		if p.port == 0 {
			continue
		}
		if p.port < 1 || p.port > 65535 {
			return fmt.Errorf("%w: %s: expected a port from 1 to 65535, or 0 for any free port, got %d", ErrConfig, p.name, p.port)
		}
		if other, ok := seen[p.port]; ok {
			return fmt.Errorf("%w: %s and %s are both %d; give each its own port", ErrConfig, other, p.name, p.port)
		}
		seen[p.port] = p.name
	}
	if p := c.PostgresPort; p < 0 || p > 65535 || seen[p] != "" || p > 0 && !c.SQLEnabled {
		return fmt.Errorf("%w: postgres_port: expected 0, or a port up to 65535 that no other setting uses, got %d; a port also requires sql_enabled", ErrConfig, p)
	}
	if p := c.S3Port; p < 0 || p > 65535 || seen[p] != "" || p > 0 && p == c.PostgresPort {
		return fmt.Errorf("%w: s3_port: expected 0, or a port up to 65535 that no other setting uses, got %d", ErrConfig, p)
	}
	if p := c.DynamoDBPort; p < 0 || p > 65535 || seen[p] != "" || p > 0 && (p == c.PostgresPort || p == c.S3Port) {
		return fmt.Errorf("%w: dynamodb_port: expected 0, or a port up to 65535 that no other setting uses, got %d", ErrConfig, p)
	}
	return nil
}

// oneOf checks a setting that has choices, given as words with blanks between. It returns the choice in its own case.
func oneOf(choices, got string) (string, error) {
	words := strings.Fields(choices)
	if len(words) == 0 {
		return got, nil
	}
	if i := slices.IndexFunc(words, func(word string) bool { return strings.EqualFold(word, got) }); i >= 0 {
		return words[i], nil
	}
	return "", fmt.Errorf("expected %s, got %q", strings.Join(words, " or "), got)
}

// Unknown lists the variables of the environment that look like settings and are none: mistyped, perhaps.
func Unknown(environ []string) (names []string) {
	known := map[string]bool{"NODEDB_CONFIG": true, "NODEDB_USERNAME": true, "NODEDB_PASSWORD": true, "NODEDB_BACKUP_KEY_FILE": true}
	for _, k := range Keys() {
		known[k.Variable()] = true
	}
	for _, e := range environ {
		name, _, _ := strings.Cut(e, "=")
		if strings.HasPrefix(name, "NODEDB_") && !known[name] {
			names = append(names, name)
		}
	}
	return names
}

// UsualTokens is how many tokens a weight of 1 stands for, and maxTokens the most that a node has.
const UsualTokens, maxTokens = 16, 1024

func (c *Config) goodWeight() bool {
	w, err := strconv.ParseFloat(c.Weight, 64)
	return c.Weight == "" || err == nil && (w == 0 || w >= 1.0/UsualTokens && w <= maxTokens/UsualTokens)
}

// Tokens is how many tokens the node is to have; ok is false where that follows from its machine.
func (c *Config) Tokens() (tokens int, ok bool) {
	if c.NumTokens > 0 || c.Weight == "" {
		return c.NumTokens, c.NumTokens > 0
	}
	w, err := strconv.ParseFloat(c.Weight, 64)
	return int(math.Round(w * UsualTokens)), err == nil
}

// FirstTokens is how many it founds a cluster with, or asks for before it knows the others. One of weight 0 gives its token up once there is somebody to have it.
func (c *Config) FirstTokens() int {
	if tokens, ok := c.Tokens(); ok {
		return max(tokens, 1)
	}
	return UsualTokens
}
