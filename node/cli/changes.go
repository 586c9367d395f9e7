package cli

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/consumer"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
)

const (
	sinkFlagsTitle = "Kafka and webhooks"
	// maxRecordSize bounds --max-record-size.
	maxRecordSize = 256 << 20
)

// ChangesCommand is `nodedb changes`.
func ChangesCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "changes", Usage: "follow a table's changes; send them to Kafka or a webhook", ArgsUsage: "KEYSPACE.TABLE [HOST...]",
		Description: `The table requires the option cdc. The command prints each change, or with --to delivers it in
Debezium's envelope. It continues on another node if one fails, and waits for a sink that is down.

With --to, --name or --position-file, it saves its position once the sink has acknowledged the
changes before it. The same command then resumes there. After a crash, changes may be repeated.
The exit status is 3 if changes after the position have been deleted.

Examples:
  nodedb changes shop.orders
  nodedb changes shop.orders --from -1h --until now --json
  nodedb changes shop.orders 10.0.0.1 10.0.0.2 --to kafka://10.0.1.1:9092/orders
  nodedb changes shop.orders --to kafka://10.0.1.1:9092 --encoding debezium
  nodedb changes shop.orders --to https://example.com/hook --sink-secret-file token`,
		Flags: append([]cli.Flag{
			databaseFlag(),
			&cli.StringFlag{Name: "to", EnvVars: []string{"NODEDB_CHANGES_TO"},
				Usage: "deliver to `URL`: kafka://BROKERS[/TOPIC], kafka+tls://BROKERS[/TOPIC], or a webhook's https:// or http://"},
			&cli.StringFlag{Name: "from", Usage: "without a saved position, begin at `START`: now, earliest, snapshot, a time, " +
				"a duration such as -90m, or a position (default: now; with --to, snapshot)"},
			&cli.StringFlag{Name: "encoding", Usage: "write the values of whole rows in `ENCODING`: debezium, with Kafka " +
				"Connect's schema, or flink (default: as the HTTP API does)"},
			&cli.StringFlag{Name: "until", Usage: "end at `TIME`, or at now (default: never)"},
			&cli.StringFlag{Name: "streams", Usage: "read only the streams with these `NUMBERS`, such as 0,1,2 (default: all)"},
			&cli.StringFlag{Name: "name", Usage: "save the position under `NAME` in the table KEYSPACE." + consumer.PositionsTable +
				" (default: with --to, a name made from the URL)"},
			&cli.StringFlag{Name: "position-file", Usage: "save the position in `FILE` instead of that table"},
			&cli.BoolFlag{Name: "restart", Usage: "ignore the saved position, and begin at --from"},
		}, sinkFlags()...),
		Subcommands: []*cli.Command{digestCommand(p)},
	}, followChanges)
}

func sinkFlags() []cli.Flag {
	flag := func(name, usage string, env ...string) cli.Flag {
		return &cli.StringFlag{Name: name, Category: sinkFlagsTitle, Usage: usage, EnvVars: env}
	}
	return []cli.Flag{
		flag("sink-username", "log in to the sink as `NAME`, with SASL or HTTP basic authentication", "NODEDB_SINK_USERNAME"),
		flag("sink-secret-file", "`FILE` with the sink's password, or a webhook's bearer token (default: $NODEDB_SINK_SECRET)"),
		flag("sasl", "Kafka's SASL `MECHANISM`: plain, scram-sha-256 or scram-sha-512 (default: plain)"),
		flag("sink-tls-ca", "verify the sink with the CA certificate in `FILE` (default: the system's CAs)"),
		flag("sink-tls-cert", "`FILE` with a client certificate for the sink"),
		flag("sink-tls-key", "`FILE` with the private key of that certificate"),
		flag("max-record-size", "largest Kafka record and batch, as a `SIZE` up to the topic's max.message.bytes (default: 1MiB)"),
	}
}

func followChanges(c *cli.Context, n remote.Node) (err error) {
	o := consumer.Options{
		From: cmp.Or(c.String("from"), "now"), Until: c.String("until"), Streams: c.String("streams"), Restart: c.Bool("restart"),
		Encoding: c.String("encoding"),
		Sink:     &consumer.Printer{Out: c.App.Writer, JSON: c.Bool("json")},
		Say:      func(format string, args ...any) { _, _ = fmt.Fprintf(c.App.ErrWriter, format+"\n", args...) },
	}
	table, err := dbname.ParseTable(databaseOf(c), c.Args().First())
	if err != nil {
		return usageWithHelp(c, "changes requires a table, as KEYSPACE.TABLE or DATABASE.SCHEMA.TABLE")
	}
	o.Keyspace, o.Table = table.Keyspace(), table.Name
	if o.Nodes, err = namedNodes(c, n); err != nil {
		return err
	}
	name := c.String("name")
	if c.String("to") != "" {
		sink, err := openSink(c, table.Stored())
		if err != nil {
			return usageWithHelp(c, "--to: %v", err)
		}
		o.Sink, o.From, name = sink, cmp.Or(c.String("from"), "snapshot"), cmp.Or(name, sink.Name())
	}
	if name != "" && o.Streams != "" { // a position says nothing about the other streams
		name += " streams " + o.Streams
	}
	switch file := c.String("position-file"); {
	case file != "" && c.IsSet("name"):
		return usageWithHelp(c, "--name and --position-file both say where to save the position; use only one of them")
	case file != "":
		o.Store = consumer.FileStore{Path: file, Streams: o.Streams}
	case name != "":
		o.Store = &consumer.TableStore{Nodes: o.Nodes, Keyspace: o.Keyspace, Table: o.Table, Name: name}
	}
	summary, err := consumer.Run(c.Context, o)
	if errors.As(err, new(*consumer.GapError)) {
		return cli.Exit(err.Error()+". To copy the table again, empty the copy and run the command with --restart --from snapshot", exitGap)
	}
	if err == nil && !summary.Ended && o.Until != "" {
		err = fmt.Errorf("interrupted before the time in --until, after %d changes", summary.Events)
	}
	if err != nil || c.String("to") == "" {
		return err
	}
	return printResult(c, summary, func() { o.Say("%d changes delivered to %s", summary.Events, o.Sink) })
}

// namedNodes returns the nodes of the HOST arguments or of a list in --host, or n without any.
func namedNodes(c *cli.Context, n remote.Node) (*consumer.Nodes, error) {
	hosts := splitHosts(c.Args().Tail()...)
	if len(hosts) > 0 && c.IsSet("host") {
		return nil, errTwoHosts(c, hosts[0])
	}
	if strings.Contains(c.String("host"), ",") {
		hosts = splitHosts(c.String("host"))
	}
	if len(hosts) == 0 {
		return consumer.NewNodes(n), nil
	}
	var nodes []remote.Node
	for _, host := range hosts {
		if strings.Contains(host, "://") {
			return nil, usageWithHelp(c, "a HOST is the address of a node; give the URL of a sink with --to")
		}
		nodes = append(nodes, c.Context.Value(namedNode{}).(func(string) remote.Node)(host))
	}
	return consumer.NewNodes(nodes...), nil
}

// exposesSecret reports whether a sink on another machine would get its password or token without TLS.
func exposesSecret(o consumer.SinkOptions) bool {
	scheme, rest, _ := strings.Cut(o.URL, "://")
	hosts, _, _ := strings.Cut(rest, "/")
	plain := scheme == "http" || scheme == "kafka" && !strings.HasPrefix(strings.ToLower(o.SASL), "scram")
	return plain && o.Secret != "" && slices.ContainsFunc(strings.Split(hosts, ","), func(address string) bool {
		host, _, _ := config.SplitAddress(address)
		return host != "localhost" && !net.ParseIP(host).IsLoopback()
	})
}

func openSink(c *cli.Context, topic string) (consumer.NamedSink, error) {
	o := consumer.SinkOptions{
		URL: c.String("to"), Topic: topic, Username: c.String("sink-username"), Secret: os.Getenv("NODEDB_SINK_SECRET"), SASL: c.String("sasl"),
	}
	if file := c.String("sink-secret-file"); file != "" {
		text, err := textfile.Read(file)
		if err != nil {
			return nil, err
		}
		if o.Secret = strings.TrimRight(string(text), "\r\n"); o.Secret == "" {
			return nil, fmt.Errorf("%s is empty", file)
		}
	}
	if exposesSecret(o) && !c.Bool("allow-insecure") {
		return nil, errors.New("the sink's password would cross the network in clear text: use https:// or kafka+tls://, " +
			"or pass --allow-insecure")
	}
	if text := c.String("max-record-size"); text != "" {
		size, err := config.ParseSize(text)
		if err != nil || size < 1<<10 || size > maxRecordSize {
			return nil, fmt.Errorf("invalid --max-record-size %q: expected a size from 1KiB to 256MiB", text)
		}
		o.MaxRecord = int(size)
	}
	files := certs.Files{CA: c.String("sink-tls-ca"), Cert: c.String("sink-tls-cert"), Key: c.String("sink-tls-key")}
	if (files.Cert == "") != (files.Key == "") {
		return nil, errors.New("--sink-tls-cert and --sink-tls-key require each other")
	}
	if files.CA != "" || files.Cert != "" {
		keeper, err := certs.Open(files, slog.New(slog.DiscardHandler))
		if err != nil {
			return nil, err
		}
		o.TLS = keeper.To("")
	}
	return consumer.OpenSink(o)
}
