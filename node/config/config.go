// Package config is the validated configuration of a node: one strict YAML file, flags and NODEDB_* variables, all with the same names. It
// may import query/cql/guardrails, vnodes and vnodes/spelling. Start reading at Config.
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

	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/spelling"
)

// ErrConfig says that a setting is unknown or invalid; the text names the file and line, flag or variable.
var ErrConfig = errors.New("configuration")

// Duration is a time.Duration written as Cassandra writes them: 10s, 500ms, 3h.
type Duration time.Duration

// Size is a number of bytes, written 1024KiB, 64MiB, 1GiB or plain.
type Size = int64

// Share is a number from 0 to 1.
type Share float64

// Guardrails are the settings that bound what clients may ask for.
type Guardrails = guardrails.Settings

// Config is everything a node can be told. Names and units are Cassandra's where the meaning is the same; a flag is the key with hyphens, a
// variable is NODEDB_ and the key in capitals. A flag wins over a variable, a variable over the file, the file over the default.
type Config struct {
	ClusterName string `key:"cluster_name" default:"nodedb" help:"name of the cluster; nodes of another name are refused"`
	Listen      string `key:"listen" default:"127.0.0.1" help:"where this node listens: an IP address, a name, an interface, or 0.0.0.0 or :: for all"`
	// Advertise and the next two are what other nodes, drivers and commands connect to: see docs/operating/networking.md.
	Advertise       string `key:"advertise" default:"" help:"HOST[:PORT] at which other nodes reach this one; empty: the listen address, or for 0.0.0.0 the one that routes to the seed nodes"`
	AdvertiseClient string `key:"advertise_client" default:"" help:"HOST[:PORT] at which drivers reach this node; empty: the host of advertise"`
	AdvertiseHTTP   string `key:"advertise_http" default:"" help:"HOST[:PORT] at which commands such as backup reach this node; empty: the host of advertise"`
	// Data holds everything that outlives the process. It is locked while a node runs on it.
	Data string `key:"data" default:"./nodedb-data" help:"data directory"`
	// Join is the founding list: see DESIGN.md of gossip/metalog. A member uses it to find members that have moved.
	Join []string `key:"join" default:"" help:"HOST[:PORT] of seed nodes, to join their cluster or bootstrap one with them; a name may have several addresses"`
	// BootstrapExpect keeps nodes that each resolve a service's name to a part of its addresses from bootstrapping several clusters.
	BootstrapExpect int `key:"bootstrap_expect" default:"0" help:"number of seed nodes, of which a majority bootstraps the cluster; 0: as many as join names, or 3 if that is one name"`
	// JoinWithout: what only these have is lost, of what this node takes over. It waits for them otherwise.
	JoinWithout []string `key:"ignore_dead_nodes" alias:"join_without" default:"" help:"addresses of nodes that are gone for good, when this one joins: what only they had is lost"`
	// Replace: the one that is gone must be a member still; this node takes its tokens, and may have its address.
	Replace string `key:"replace" default:"" help:"address or host id of a node that is gone for good, whose place this one takes"`
	// Rebalance: with manual this node waits, once it is a member, until somebody applies the plan.
	Rebalance  string `key:"rebalance" default:"auto" one:"auto manual" help:"auto: this node takes its share of the data as it joins; manual: it waits for nodedb ring apply"`
	Datacenter string `key:"datacenter" default:"datacenter1" help:"data centre this node stands in"`
	Rack       string `key:"rack" default:"rack1" help:"rack this node stands in"`
	// Weight: a machine twice as big takes twice the data and requests. By default a node that joins has as much for its cores and memory as the others have for theirs, and keeps that.
	Weight string `key:"weight" default:"" help:"how much this node owns beside others: 1 is usual, 2 twice as much, 0 nothing (it only coordinates); empty: by its cores and memory when it joins"`
	// NumTokens is Weight in tokens: UsualTokens are one.
	NumTokens int `key:"num_tokens" default:"0" help:"tokens on the ring (1 to 1024), 16 for a weight of 1; wins over weight; 0: by weight"`

	NativeTransportPort int `key:"native_transport_port" default:"9042" help:"port of the CQL binary protocol; 0: a free one"`
	StoragePort         int `key:"storage_port" default:"7000" help:"port between nodes (TCP); 0: a free one"`
	GossipPort          int `key:"gossip_port" default:"7001" help:"port of the failure detector (TCP and UDP); 0: a free one"`
	HTTPPort            int `key:"http_port" default:"8181" help:"port of the HTTP JSON API; 0: a free one"`
	PostgresPort        int `key:"postgres_port" default:"0" help:"port for psql, JDBC and other clients of PostgreSQL, usually 5432; 0: none"`

	// HTTPNames keep web pages out whose own name is pointed at this node's address: a browser would let them read the answers. On a loopback address no other name is
	// answered; elsewhere any is until some are given here.
	HTTPNames []string `key:"http_allowed_hosts" alias:"http_names" default:"" help:"names that HTTP requests may call this node by, beside IP addresses and localhost; empty: none on a loopback address, any elsewhere"`

	InitScripts string `key:"init_scripts" default:"" help:"folder whose *.cql files run once, when a new cluster starts"`

	// Secure sets the next two settings and both kinds of encryption, in the source (file, variables or flags) that names it.
	Secure bool `key:"secure" default:"false" help:"turn on logins, permissions and TLS; without tls_cert the keys are created in DATA/tls"`
	// AllowInsecure is needed for one start: the node then records its new settings.
	AllowInsecure bool `key:"allow_insecure" default:"false" help:"start although logins, permissions or TLS that this node or its cluster had are turned off"`

	// Authenticator and Authorizer have Cassandra's names. Without both, whoever reaches the ports may do everything.
	Authenticator string `key:"authenticator" default:"AllowAllAuthenticator" one:"AllowAllAuthenticator PasswordAuthenticator" help:"PasswordAuthenticator: clients log in as a role, by a password"`
	Authorizer    string `key:"authorizer" default:"AllowAllAuthorizer" one:"AllowAllAuthorizer CassandraAuthorizer" help:"CassandraAuthorizer: roles may do what is granted to them"`

	// AuditLog has a line of JSON for each event: who, when, from where, what kind, of which tables, and the error's name. Statements that are kept cost more: each is told of when it has ended.
	AuditLog        string   `key:"audit_log" default:"" help:"file that says who did what, without values; empty: none"`
	AuditRoles      []string `key:"audit_roles" default:"" help:"roles whose events are kept; empty: all"`
	AuditKeyspaces  []string `key:"audit_keyspaces" default:"" help:"keyspaces of which events are kept; empty: all"`
	AuditCategories []string `key:"audit_categories" default:"" help:"kinds of events that are kept, of QUERY, DML, DDL, DCL, AUTH, OTHER, ERROR and ADMIN; empty: all"`

	// TLSCert and the other files are read again when they change. A node has one certificate for clients and nodes.
	TLSCert string `key:"tls_cert" default:"" help:"this node's certificate, PEM; nodedb cert makes one"`
	TLSKey  string `key:"tls_key" default:"" help:"the certificate's key, PEM"`
	TLSCA   string `key:"tls_ca" default:"" help:"certificates of the authorities that other nodes' certificates, and clients' where they need one, have to be of, PEM"`
	// ClientEncryption is that of CQL and HTTP. With optional one port takes both, so that clients can change one after the other.
	ClientEncryption  string `key:"client_encryption" default:"none" one:"none optional required" help:"TLS for clients: none, optional (with and without it) or required"`
	RequireClientAuth bool   `key:"require_client_auth" default:"false" help:"clients need a certificate of tls_ca, too"`

	CertificateRoles       bool   `key:"certificate_roles" default:"false" help:"a client whose certificate's common name is a role that may log in is that role, without a password"`
	NativeTransportPortSSL int    `key:"native_transport_port_ssl" default:"0" help:"a second CQL port, for TLS alone, such as 9142; 0: none"`
	EncryptionKeyFile      string `key:"encryption_key_file" default:"" help:"encrypt all data on disk by the key in this file's first line; former keys below it"`
	EncryptionKeyCommand   string `key:"encryption_key_command" default:"" help:"a shell command that prints what that file would hold"`
	// InternodeEncryption: an open cluster gets there node by node, by way of optional.
	InternodeEncryption string `key:"internode_encryption" default:"none" one:"none optional all" help:"TLS between nodes, gossip too: none, optional (with the nodes that have it) or required (also written all)"`

	// CommitlogSync: batch acknowledges a write once it is on disk; periodic once the operating system has it, and can lose CommitlogSyncPeriod of
	// acknowledged writes when all replicas lose power together.
	CommitlogSync       string   `key:"commitlog_sync" default:"batch" one:"batch periodic" help:"batch: a write is acknowledged once synced; periodic: once the operating system has it"`
	CommitlogSyncPeriod Duration `key:"commitlog_sync_period" default:"10s" help:"how often periodic syncs"`
	CacheSize           Size     `key:"cache_size" default:"0" help:"block cache; 0: sized from the memory that the machine, container or GOMEMLIMIT allows"`
	// RowCacheSize: by default a 64th of the memory, at most 128MiB. It fills as rows are read.
	RowCacheSize Size `key:"row_cache_size" default:"0" help:"cache of rows that are read one by one; 0: sized as cache_size; less than 1MiB: none"`

	WriteRequestTimeout Duration `key:"write_request_timeout" live:"yes" default:"2s" help:"how long a coordinator waits for a write"`
	ReadRequestTimeout  Duration `key:"read_request_timeout" live:"yes" default:"5s" help:"how long a coordinator waits for a read of one partition"`
	RangeRequestTimeout Duration `key:"range_request_timeout" live:"yes" default:"10s" help:"how long a coordinator waits for a page of a range"`

	MaxHintWindow       Duration `key:"max_hint_window" live:"yes" default:"3h" help:"older hints are dropped"`
	MaxHintsSizePerHost Size     `key:"max_hints_size_per_host" live:"yes" default:"1GiB" help:"more hints for one dead node are dropped"`
	HintedHandoffRate   Size     `key:"hinted_handoff_throttle" live:"yes" default:"32MiB" help:"bytes a second of replay to one node"`

	// StreamThroughput bounds the sorted files that this node gives to all that take ranges over. More ends a move sooner, and leaves requests less of disk and network.
	StreamThroughput Size `key:"stream_throughput_outbound" live:"yes" default:"256MiB" help:"bytes a second that this node sends to nodes that take ranges over; 0: no bound"`

	// AutoSnapshot keeps the space of what is dropped until AutoSnapshotTTL has passed. A table opts out by allow_auto_snapshot = false.
	AutoSnapshot    bool     `key:"auto_snapshot" live:"yes" default:"false" help:"take a snapshot of tables that are dropped or truncated"`
	AutoSnapshotTTL Duration `key:"auto_snapshot_ttl" live:"yes" default:"168h" help:"how long such a snapshot is kept"`

	// BackupPlace is for one node of a cluster: each that has it copies all.
	BackupPlace string   `key:"backup_destination" alias:"backup_place" default:"" help:"folder or s3://BUCKET/PREFIX to which this node backs the whole cluster up; set it on one node"`
	BackupAt    []string `key:"backup_at" live:"yes" default:"03:00" help:"times of day for that, in UTC"`
	BackupKeep  int      `key:"backup_keep" live:"yes" default:"7" help:"how many backups stay there; 0: all"`

	// BatchlogReplayRate bounds what this node writes again of logged batches whose coordinators died.
	BatchlogReplayRate Size `key:"batchlog_replay_throttle" live:"yes" default:"1MiB" help:"bytes a second of logged batches written again for coordinators that died"`

	// PaxosPurgeGracePeriod: what replicas keep of a partition's conditional writes goes once it has rested so long. Half of it is also how old a proposal may become, and how far
	// clocks may differ: seconds are enough for that.
	PaxosPurgeGracePeriod Duration `key:"paxos_purge_grace_period" default:"24h" help:"how long the state of a partition's conditional writes is kept after the last one; at least 1m"`

	// AntiEntropyTarget: every range of every table is compared with its other owners once in about this time. Smaller finds differences sooner; a comparison
	// reads the whole table on each owner.
	AntiEntropyTarget Duration `key:"anti_entropy_target" default:"24h" help:"time in which all replicas are compared and, where they differ, repaired"`
	// AntiEntropyGrace: sooner, a comparison would move what hints are about to bring; later, the node lacks for longer what hints don't.
	AntiEntropyGrace Duration `key:"anti_entropy_grace" default:"10s" help:"how long after a node came up its replicas are compared; hints come first"`
	// AntiEntropyThrottle bounds what this node reads for comparisons, its own and others'. Beside requests it reads less: for a twentieth of one processor's time.
	AntiEntropyThrottle Size `key:"anti_entropy_throttle" live:"yes" default:"32MiB" help:"bytes a second read to compare replicas; 0: as fast as it goes"`

	// Purge: off on one node stops it in the whole cluster. What is purged stays so.
	Purge string `key:"purge" default:"on" one:"on off" help:"on: deleted and expired data leaves the disk, gc_grace_seconds later and once all replicas agree"`
	// PurgeInterval has to be more than clients' clocks lag and their writes take: a write that is older may have to reopen its table.
	PurgeInterval Duration `key:"purge_interval" default:"1m" help:"how often tables are looked at for what to purge; also the least gc_grace_seconds"`
	// AcceptOutdatedData is for a disaster in which an old copy of a directory is all there is.
	AcceptOutdatedData bool `key:"accept_outdated_data" default:"false" help:"start from an old copy of the data directory; writes may be missing until a repair, and deleted rows may come back"`

	MaxConnections int `key:"native_transport_max_concurrent_connections" default:"4096" help:"CQL connections accepted at once"`
	// MaxFrameSize of a request, uncompressed, in 4KiB to 256MiB. A node keeps up to 32MiB of one connection's requests and of all a 32nd of its memory, at most 256MiB, or one more.
	MaxFrameSize       Size     `key:"native_transport_max_frame_size" default:"16MiB" help:"a larger CQL request is refused"`
	QueueTimeout       Duration `key:"native_transport_timeout" default:"400ms" help:"a CQL request that has not begun by then, since all workers are busy, is answered OVERLOADED"`
	RequestMemory      Size     `key:"request_memory" default:"0" help:"memory of all requests on this node, on all ports; 0: a quarter of what the machine allows, and at least 256MiB"`
	RequestMemoryLimit Size     `key:"request_memory_limit" default:"0" help:"memory of one request; 0: half of request_memory, and at least 192MiB"`

	// PreparedCacheSize: a statement is taken to cost 4KiB and 64 bytes a character; at most 10,000 are kept. Clients prepare again what was dropped.
	PreparedCacheSize Size `key:"prepared_statements_cache_size" default:"256MiB" help:"memory of prepared statements; beyond it the least recently used are dropped"`

	// SQLEnabled: see docs/reference/sql.md.
	SQLEnabled        bool     `key:"sql_enabled" default:"true" help:"answer joins, subqueries and what else of SQL that CQL refuses"`
	SQLMemory         Size     `key:"sql_memory" default:"0" help:"memory of all queries of SQL on this node; 0: an eighth of what the machine allows"`
	SQLQueryMemory    Size     `key:"sql_query_memory" default:"0" help:"memory of one query of SQL, which goes on on disk as it gets near; 0: half of sql_memory"`
	SQLSpillSize      Size     `key:"sql_spill_size" default:"16GiB" help:"disk that all queries of SQL on this node may use; 0: none"`
	SQLBlockCacheSize Size     `key:"sql_columnar_cache_size" alias:"sql_block_cache_size" default:"0" help:"memory of the columns that SQL has read; 0: a 16th of what the machine allows; less than 1MiB: none"`
	SQLRequestTimeout Duration `key:"sql_request_timeout" default:"10m" help:"how long a query of SQL may work on one page of its result"`

	SlowQueryTimeout Duration `key:"slow_query_log_timeout" live:"yes" default:"500ms" help:"a statement that takes so long is listed as slow"`

	// TraceProbability: a traced request takes none of the fast paths, so a busy node wants a thousandth or less.
	TraceProbability Share    `key:"trace_probability" live:"yes" default:"0" help:"share of statements, 0 to 1, that are traced though no client asks for it"`
	OTLPEndpoint     string   `key:"otlp_endpoint" default:"" help:"URL of an OpenTelemetry collector that gets traced requests over HTTP, such as http://127.0.0.1:4318; empty: none"`
	OTLPHeaders      []string `key:"otlp_headers" default:"" help:"headers for that collector, each NAME=VALUE"`

	LogLevel  string `key:"log_level" live:"yes" default:"info" one:"debug info warn error" help:"debug, info, warn or error"`
	LogFormat string `key:"log_format" default:"text" one:"text json" help:"text or json"`

	Guardrails
}

// Key describes one setting, for flags and documentation.
type Key struct {
	Name, Default, Help string
	List                bool
	// Alias is an older name that is accepted wherever Name is, or empty.
	Alias string
}

// Flag is the setting's command-line name.
func (k Key) Flag() string { return strings.ReplaceAll(k.Name, "_", "-") }

// Variable is the setting's environment name.
func (k Key) Variable() string { return "NODEDB_" + strings.ToUpper(k.Name) }

// fields are those of Config that are settings.
var fields = slices.DeleteFunc(reflect.VisibleFields(reflect.TypeFor[Config]()), func(f reflect.StructField) bool { return f.Anonymous })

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
		Name: f.Tag.Get("key"), Default: f.Tag.Get("default"), Help: f.Tag.Get("help"), Alias: f.Tag.Get("alias"),
		List: f.Type.Kind() == reflect.Slice,
	}
}

// isNamed reports whether a field is the setting with this name or alias.
func isNamed(f reflect.StructField, name string) bool {
	return name != "" && (f.Tag.Get("key") == name || f.Tag.Get("alias") == name)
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
	v := reflect.ValueOf(c).Elem()
	for _, f := range fields {
		if isNamed(f, name) {
			text = canonical(name, strings.TrimSpace(text))
			err := oneOf(f.Tag.Get("one"), text)
			if err == nil {
				err = setField(v.FieldByIndex(f.Index), text)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		}
	}
	return Known(name)
}

// Values returns all settings by name and by alias, in the form that Set accepts.
func (c *Config) Values() map[string]string {
	values, v := map[string]string{}, reflect.ValueOf(c).Elem()
	for _, f := range fields {
		for _, name := range keyOf(f).Names() {
			values[name] = textOf(v.FieldByIndex(f.Index).Interface())
		}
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

func setField(f reflect.Value, text string) error {
	switch p := f.Addr().Interface().(type) {
	case *string:
		*p = text
	case *int:
		n, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("want a whole number, got %q", text)
		}
		*p = n
	case *Share:
		x, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(x) || x < 0 || x > 1 {
			return fmt.Errorf("want a number from 0 to 1, got %q", text)
		}
		*p = Share(x)
	case *bool:
		if err := oneOf("true false", text); err != nil {
			return err
		}
		*p = text == "true"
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
			return fmt.Errorf("want a duration such as 10s, 500ms or 3h, got %q", text)
		}
		*p = Duration(d)
	case *Size:
		n, err := parseSize(text)
		if err != nil {
			return err
		}
		*p = n
	default:
		panic("config: a field of unknown type " + f.Type().String())
	}
	return nil
}

func parseSize(text string) (Size, error) {
	units := []struct {
		suffix string
		bytes  int64
	}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}, {"", 1}}
	for _, u := range units {
		number, ok := strings.CutSuffix(text, u.suffix)
		if !ok {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
		if err != nil || n < 0 || n > (1<<62)/u.bytes {
			break
		}
		return Size(n * u.bytes), nil
	}
	return 0, fmt.Errorf("want a size such as 64MiB, 1024KiB or 1GiB, got %q", text)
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
		return fmt.Errorf("%w: cluster_name is empty", ErrConfig)
	case c.Data == "":
		return fmt.Errorf("%w: data is empty: name a directory", ErrConfig)
	case c.Datacenter == "" || c.Rack == "":
		return fmt.Errorf("%w: datacenter and rack must not be empty", ErrConfig)
	case c.Replace != "" && !isAddress(c.Replace):
		return fmt.Errorf("%w: replace: want the IP address of the node that is gone, as nodedb status shows it, or its host id, got %q", ErrConfig, c.Replace)
	case c.Replace != "" && len(c.Join) == 0:
		return fmt.Errorf("%w: replace needs join as well: the address of a node of the cluster that is up", ErrConfig)
	case c.NumTokens < 0 || c.NumTokens > maxTokens:
		return fmt.Errorf("%w: num_tokens: want 1 to %d, or 0 to go by weight, got %d", ErrConfig, maxTokens, c.NumTokens)
	case !c.goodWeight():
		return fmt.Errorf("%w: weight: want 0, or %g to %d: 1 is usual, 2 twice as much; got %q", ErrConfig, 1.0/UsualTokens, maxTokens/UsualTokens, c.Weight)
	case c.Authorizer == "CassandraAuthorizer" && c.Authenticator == "AllowAllAuthenticator":
		return fmt.Errorf("%w: authorizer: CassandraAuthorizer needs the authenticator PasswordAuthenticator: nobody is known otherwise", ErrConfig)
	case c.MaxFrameSize < 4<<10 || c.MaxFrameSize > 256<<20:
		return fmt.Errorf("%w: native_transport_max_frame_size: want 4KiB to 256MiB, got %d bytes", ErrConfig, c.MaxFrameSize)
	case c.BatchSizeFail < 1 || c.BatchSizeFail > 16<<20:
		return fmt.Errorf("%w: batch_size_fail_threshold: want 1B to 16MiB, got %d bytes", ErrConfig, c.BatchSizeFail)
	case time.Duration(c.PaxosPurgeGracePeriod) < time.Minute:
		return fmt.Errorf("%w: paxos_purge_grace_period: want 1m or more, got %s", ErrConfig, time.Duration(c.PaxosPurgeGracePeriod))
	case c.RequestMemory != 0 && c.RequestMemory < 1<<20, c.RequestMemoryLimit != 0 && c.RequestMemoryLimit < 1<<20:
		return fmt.Errorf("%w: request_memory and request_memory_limit: want 0, or 1MiB or more", ErrConfig)
	case c.PreparedCacheSize < 1<<20:
		return fmt.Errorf("%w: prepared_statements_cache_size: want 1MiB or more, got %d bytes", ErrConfig, c.PreparedCacheSize)
	}
	if err := cmp.Or(c.validateAddresses(), c.validateTLS(), c.validateOTLP(), c.validateBackup()); err != nil {
		return err
	}
	return c.validatePorts()
}

func (c *Config) validateTLS() error {
	if c.MakesOwnCertificate() {
		withKeys := *c
		withKeys.TLSCert, withKeys.TLSKey, withKeys.TLSCA = "own", "own", "own"
		return withKeys.validateTLS()
	}
	switch {
	case (c.TLSCert == "") != (c.TLSKey == ""):
		return fmt.Errorf("%w: tls_cert and tls_key go together", ErrConfig)
	case c.ClientEncryption != "none" && c.TLSCert == "":
		return fmt.Errorf("%w: client_encryption: %s needs tls_cert and tls_key; nodedb cert makes them", ErrConfig, c.ClientEncryption)
	case c.InternodeEncryption != "none" && (c.TLSCert == "" || c.TLSCA == ""):
		return fmt.Errorf("%w: internode_encryption: %s needs tls_cert, tls_key and tls_ca; nodedb cert makes them", ErrConfig, c.InternodeEncryption)
	case c.CertificateRoles && !c.RequireClientAuth:
		return fmt.Errorf("%w: certificate_roles needs require_client_auth", ErrConfig)
	case c.NativeTransportPortSSL < 0 || c.NativeTransportPortSSL > 65535 || c.NativeTransportPortSSL != 0 && c.TLSCert == "":
		return fmt.Errorf("%w: native_transport_port_ssl takes a port, and needs tls_cert and tls_key", ErrConfig)
	case c.RequireClientAuth && (c.ClientEncryption != "required" || c.TLSCA == ""):
		return fmt.Errorf("%w: require_client_auth needs client_encryption: required, and tls_ca", ErrConfig)
	}
	return nil
}

// validateOTLP quotes nothing: both settings may hold a secret.
func (c *Config) validateOTLP() error {
	u, err := url.Parse(c.OTLPEndpoint)
	if c.OTLPEndpoint != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "") {
		return fmt.Errorf("%w: otlp_endpoint: want a URL such as http://127.0.0.1:4318; a login goes into otlp_headers", ErrConfig)
	}
	if slices.ContainsFunc(c.OTLPHeaders, func(h string) bool { return strings.Index(h, "=") < 1 }) {
		return fmt.Errorf("%w: otlp_headers: want NAME=VALUE", ErrConfig)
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
			return fmt.Errorf("%w: %s: want a port from 1 to 65535, or 0 for a free one, got %d", ErrConfig, p.name, p.port)
		}
		if other, ok := seen[p.port]; ok {
			return fmt.Errorf("%w: %s and %s are both %d", ErrConfig, other, p.name, p.port)
		}
		seen[p.port] = p.name
	}
	if p := c.PostgresPort; p < 0 || p > 65535 || seen[p] != "" || p > 0 && !c.SQLEnabled {
		return fmt.Errorf("%w: postgres_port: want 0, or with sql_enabled a port up to 65535 that no other setting has, got %d", ErrConfig, p)
	}
	return nil
}

// oneOf checks a setting that has choices, given as words with blanks between.
func oneOf(choices, got string) error {
	words := strings.Fields(choices)
	if len(words) == 0 || slices.Contains(words, got) {
		return nil
	}
	return fmt.Errorf("want %s, got %q", strings.Join(words, " or "), got)
}

// Unknown lists the variables of the environment that look like settings and are none: mistyped, perhaps.
func Unknown(environ []string) (names []string) {
	known := map[string]bool{"NODEDB_CONFIG": true, "NODEDB_USERNAME": true, "NODEDB_PASSWORD": true, "NODEDB_BACKUP_KEY_FILE": true}
	for _, k := range Keys() {
		for _, name := range k.Names() {
			known[Key{Name: name}.Variable()] = true
		}
	}
	for _, e := range environ {
		name, _, _ := strings.Cut(e, "=")
		if strings.HasPrefix(name, "NODEDB_") && !known[name] {
			names = append(names, name)
		}
	}
	return names
}
