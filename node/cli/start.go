package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/backup"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/host/resources"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// switches are the settings whose flags take no value.
var switches = []string{"secure", "allow_insecure"}

const (
	commonFlagsTitle = "Common flags"
	helpAllFlag      = "help-all"
)

// commonSettings are the settings that --help lists, in this order.
var commonSettings = []string{
	"data", "listen", "advertise", "join", "cluster_name", "datacenter", "rack", "ca_key",
	"native_transport_port", "http_port", "postgres_port",
}

// valueNames name the values of flags in the help, where the setting's type says too little.
var valueNames = map[string]string{
	"data": "DIR", "init_scripts": "DIR", "listen": "ADDRESS", "replace": "ADDRESS", "weight": "NUMBER",
	"advertise": "ADDRESS", "advertise_client": "ADDRESS", "advertise_http": "ADDRESS",
	"cluster_name": "NAME", "datacenter": "NAME", "rack": "NAME", "otlp_endpoint": "URL",
	"ca_key": "FILE", "audit_log": "FILE", "tls_cert": "FILE", "tls_key": "FILE", "tls_ca": "FILE", "encryption_key_file": "FILE",
}

// StartCommand is `nodedb start`.
func StartCommand() *cli.Command {
	return &cli.Command{
		Name:  "start",
		Usage: "run a node",
		Description: `Without --join, the node bootstraps a new cluster. With --join, it joins the cluster of those seed
nodes, or bootstraps one together with a majority of them. A node that already has data remembers
its cluster, and uses --join only to find members whose address has changed. If --join connects two
clusters, the one without keyspaces or roles gives way, and its nodes join the other. If both have
some, a single node with a new --join refuses to start. On any address but loopback, a node
requires --ca-key, --secure or --allow-insecure.

Each setting is a flag (--cluster-name), an environment variable (NODEDB_CLUSTER_NAME) and a key in
the configuration file (cluster_name). A flag overrides a variable, and a variable overrides the
file. Write a SIZE as 64MiB, a DURATION as 10s, a LIST with commas, and a BOOLEAN as true or false.
The values of a repeated LIST flag add up.

Examples:
  nodedb start --data d1
  nodedb start --listen 10.0.0.1 --join 10.0.0.1,10.0.0.2,10.0.0.3 --ca-key certs/ca.key
  nodedb start --config /etc/nodedb/nodedb.yaml`,
		Flags:  startFlags(),
		Action: start,
	}
}

func startFlags() []cli.Flag {
	flags := []cli.Flag{&cli.StringFlag{
		Name: "config", Category: commonFlagsTitle, Usage: "read settings from this YAML `FILE`", EnvVars: []string{"NODEDB_CONFIG"},
	}}
	for _, name := range commonSettings {
		k, _ := config.Lookup(name)
		flags = append(flags, settingFlag(k, commonFlagsTitle))
	}
	flags = append(flags, &cli.BoolFlag{
		Name: "ephemeral", Category: commonFlagsTitle, Usage: "for tests: keep all data in memory, pick free ports, and print them as JSON",
	})
	for _, topic := range config.Topics() {
		for _, k := range topic.Keys {
			if !slices.Contains(commonSettings, k.Name) {
				flags = append(flags, settingFlag(k, topic.Name))
			}
		}
	}
	return append(flags, &cli.BoolFlag{Name: helpAllFlag, Hidden: true}) // The help's last line names it.
}

func settingFlag(k config.Key, category string) cli.Flag {
	if slices.Contains(switches, k.Name) {
		return &cli.BoolFlag{Name: k.Flag(), Category: category, Usage: k.Help}
	}
	value := cmp.Or(valueNames[k.Name], strings.Join(k.Choices(), "|"), strings.ToUpper(k.Type()))
	usage := fmt.Sprintf("`%s`: %s", value, k.Help)
	if k.Default != "" {
		usage += " (default: " + k.Default + ")"
	}
	return &cli.StringFlag{Name: k.Flag(), Category: category, Usage: usage}
}

func start(c *cli.Context) error {
	if c.Bool(helpAllFlag) {
		stdout.Print(pageOf(c.Command.HelpName, c.Command).text())
		return nil
	}
	given := map[string]string{}
	for _, k := range config.Keys() {
		if c.IsSet(k.Flag()) {
			given[k.Name] = c.String(k.Flag())
		}
	}
	environ, fs := os.Environ(), disk.Real()
	if c.Bool("ephemeral") {
		keys, err := os.MkdirTemp("", "nodedb-") // a secure node writes its keys to the real disk
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(keys) }()
		environ, fs, given["data"] = append(config.Ephemeral(), environ...), disk.Memory(), keys
	}
	cfg, err := config.Load(c.String("config"), environ, given)
	if err != nil {
		return usage("%v", err)
	}
	if !c.Bool("ephemeral") {
		if err := doctor.CheckMounts(cfg); err != nil {
			return err
		}
	}
	return runNode(cfg, fs, c.Bool("ephemeral"))
}

// runNode runs a node until a signal arrives or the node stops itself.
func runNode(cfg *config.Config, fs disk.FS, printPorts bool) error {
	logger, level := newLogger(cfg)
	ctx, release := nodeSignals(logger)
	for _, name := range config.Unknown(os.Environ()) {
		logger.Warn("ignoring an environment variable that is not a setting; see nodedb start --help-all", "variable", name)
	}
	if cores := hardware.Local().Cores; cores < runtime.GOMAXPROCS(0) { // Go overlooks the quota of a parent cgroup
		runtime.GOMAXPROCS(cores)
	}
	resources.BoundGarbage()
	resting := resources.RestAfterLoad(ctx)
	defer func() { release(); <-resting }()
	o := node.Options{
		Config: cfg, FS: fs, Logger: logger, LogLevel: level, Release: version(), Backup: backup.Scheduled, ArchiveLogs: backup.ScheduledLogs,
		Progress:      func(line string) { logger.Info(line) },
		Administrator: func(name, password string) { showAdministrator(cfg, name, password) },
	}
	o.Host.EagerBlobBytes, _ = strconv.Atoi(os.Getenv("TEST_NODEDB_BLOB_BYTES")) // for tests of real processes; 0 if unset
	probes := &probeServer{settings: cfg, logger: logger}
	o.Host.Listen = probes.listenForNode
	defer probes.start(ctx)()
	for {
		err := serveNode(ctx, o, printPorts)
		if !errors.Is(err, node.ErrRestart) {
			return err
		}
		probes.open(ctx)
		logger.Warn("the node restarts; no operator is needed unless the node stops", "why", err)
	}
}

// serveNode starts a node, and returns once it has stopped. The end of ctx stops it.
func serveNode(ctx context.Context, o node.Options, printPorts bool) error {
	cfg, logger, begun := o.Config, o.Logger, time.Now()
	failed := make(chan error, 1)
	o.Fatal = func(err error) { failed <- err }
	o.DrainBeforeLeaving = true
	var n *node.Node
	err := within(ctx, startPatience, func() (err error) {
		n, err = node.Start(ctx, o)
		return err
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return cli.Exit("stopped before the node was up", exitFailed)
	case errors.Is(err, config.ErrConfig): // only other settings can help, so the systemd unit doesn't restart the node
		return usage("%v", err)
	case err != nil:
		return err
	}
	logger.Info("node is up", slices.Concat([]any{"listen", n.Config.Listen}, openPorts(n.Config), []any{
		"advertise", n.Endpoints().Peer, "advertise_client", n.Endpoints().CQL,
		"memory_mib", n.Host.Machine.Memory >> 20, "cores", n.Host.Machine.Cores,
		"commitlog_sync", cfg.CommitlogSync, "after", time.Since(begun).Round(time.Millisecond),
	})...)
	if printPorts {
		showPorts(n.Config)
	}
	if terminal(stderr) {
		stderr.Print(welcome(n.Config))
	}
	patience := time.Duration(cfg.DrainWait) + time.Duration(cfg.DrainTimeout) + closePatience
	return within(ctx, patience, func() error { return awaitStop(ctx, n, failed) })
}

// awaitStop drains a node once ctx ends, unless the node fails before that.
func awaitStop(ctx context.Context, n *node.Node, failed <-chan error) error {
	select {
	case err := <-failed:
		if errors.Is(err, node.ErrLeft) || errors.Is(err, node.ErrDrained) {
			n.Logger.Info(err.Error())
			return n.Drain(context.Background())
		}
		if errors.Is(err, node.ErrRestart) {
			_ = n.Drain(context.Background()) // it repeats the damage
			return err
		}
		return fmt.Errorf("the node stopped itself: %w", err)
	case <-ctx.Done():
	}
	err := n.Drain(context.Background())
	if errors.Is(context.Cause(ctx), errHangUp) {
		return errors.Join(err, errHangUp)
	}
	return err
}

// openPorts returns the ports that a running node listens on, as attributes of a log line.
func openPorts(c *config.Config) (attributes []any) {
	for _, p := range []struct {
		name string
		port int
	}{
		{"cql", c.NativeTransportPort}, {"http", c.HTTPPort}, {"cql_tls", c.NativeTransportPortSSL}, {"postgres", c.PostgresPort},
		{"s3", c.S3Port}, {"dynamodb", c.DynamoDBPort}, {"storage", c.StoragePort}, {"gossip", c.GossipPort},
	} {
		if p.port != 0 {
			attributes = append(attributes, p.name, p.port)
		}
	}
	return attributes
}

// showPorts writes the line of JSON that a test suite reads.
func showPorts(c *config.Config) {
	line, _ := json.Marshal(struct { // texts and numbers
		Host     string `json:"host"`
		CQL      int    `json:"cql_port"`
		HTTP     int    `json:"http_port"`
		Storage  int    `json:"storage_port"`
		Postgres int    `json:"postgres_port,omitempty"`
		DynamoDB int    `json:"dynamodb_port,omitempty"`
		S3       int    `json:"s3_port,omitempty"`
	}{c.LocalHost(), c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.PostgresPort, c.DynamoDBPort, c.S3Port})
	stdout.Println(string(line))
}

// welcome tells a person who has started a node where its console is, and what to type next.
func welcome(c *config.Config) string {
	scheme, login := "http", ""
	if c.ClientEncryption != "none" {
		scheme = "https"
	}
	if c.Authenticator != "AllowAllAuthenticator" && (c.CAKey == "" || c.ClientEncryption == "none") {
		login = " -u ROLE"
	}
	return fmt.Sprintf("\nThe console is at %s://%s/\nTo run statements, open another terminal and run: nodedb shell %s%s\n"+
		"Ctrl-C stops the node.\n\n", scheme, config.WithPort(c.LocalHost(), c.HTTPPort), shellArguments(c), login)
}

// shellArguments returns the arguments with which nodedb shell reaches a node from its own machine.
func shellArguments(c *config.Config) string {
	to := c.LocalHost()
	if port := c.NativeTransportPort; port != config.Default().NativeTransportPort && port != 0 {
		to += " --port " + strconv.Itoa(port)
	}
	if c.ClientEncryption == "none" {
		return to
	}
	f := security.CommandFiles(context.Background(), c)
	if own := certs.ReadCertificate(f.Cert); !c.RequireClientAuth && own != nil && own.VerifyHostname(c.LocalHost()) == nil {
		f.Cert, f.Key = "", ""
	}
	for _, flag := range [][2]string{
		{"ca-key", f.CAKey}, {"tls-ca", f.CA}, {"tls-cert", f.Cert}, {"tls-key", f.Key}, {"tls-node-names", strings.Join(f.NodeNames, ",")},
	} {
		if flag[1] != "" {
			to += " --" + flag[0] + " " + strconv.Quote(flag[1])
		}
	}
	return to
}

// showAdministrator tells who started the node, and no log, how to log in. Whoever has given the node its CA key needs
// no password, so none gets into the journal.
func showAdministrator(c *config.Config, name, password string) {
	to, change := shellArguments(c), fmt.Sprintf(`-e "ALTER ROLE %s WITH PASSWORD = '…'"`, name)
	if c.CAKey != "" && c.ClientEncryption != "none" {
		stdout.Printf("\nThe first administrator is %s. The CA key logs in as that role.\nTo give it a password: nodedb shell %s %s\n\n",
			name, to, change)
		return
	}
	stdout.Printf("\nThe first administrator is %s, the password %s\nThe password is shown only once. To change it: nodedb shell %s -u %s %s\n\n",
		name, password, to, name, change)
}

func newLogger(cfg *config.Config) (*slog.Logger, *slog.LevelVar) {
	level := new(slog.LevelVar)
	_ = level.UnmarshalText([]byte(cfg.LogLevel)) // validated
	o := &slog.HandlerOptions{Level: level}
	if cfg.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(stderr, o)), level
	}
	return slog.New(slog.NewTextHandler(stderr, o)), level
}
