package cli

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/backup"
)

// mountCommand is `nodedb backup mount`.
func mountCommand(p Program) *cli.Command {
	return p.localCommand(&cli.Command{
		Name: "mount", Usage: "serve a backup read-only, to query it without a cluster", ArgsUsage: backupArguments,
		Description: `Loads the backup into a temporary directory, and answers CQL, SQL and HTTP queries until it is
interrupted. It then deletes that directory. All writes are refused. A port of 0 picks a free one.
Clients log in with the password that the command prints, or with --roles as the backup's roles.

` + destinationHelp + `Examples:
  nodedb backup mount /mnt/backups
  nodedb backup mount /mnt/backups shop.orders --to 2026-01-31T10:00:00Z`,
		Flags: []cli.Flag{databasesFlag(), backupIDFlag(), toTimeFlag(), keyFileFlag(),
			&cli.StringFlag{Name: "temp-dir", Usage: "`DIR` with space for one copy of the tables (default: the system's temporary directory)"},
			&cli.StringFlag{Name: "throttle", Value: "0", Usage: "limit the transfer to `SIZE` per second; 0 means unlimited"},
			&cli.StringFlag{Name: "listen", Value: "127.0.0.1", Usage: "IP `ADDRESS` to serve on"},
			&cli.IntFlag{Name: "native-transport-port", Value: 19042, Usage: "`PORT` for CQL"},
			&cli.IntFlag{Name: "http-port", Value: 18181, Usage: "`PORT` for HTTP and the console"},
			&cli.IntFlag{Name: "postgres-port", Value: 15432, Usage: "`PORT` for PostgreSQL clients"},
			&cli.BoolFlag{Name: "roles", Usage: "require the logins of the backup's roles, and apply their permissions and masks"},
			&cli.BoolFlag{Name: "allow-insecure", Usage: "allow an address other than loopback, although a mount has no TLS"}},
	}, mountBackup)
}

func mountBackup(c *cli.Context) error {
	d, err := openDestination(c)
	if err != nil {
		return err
	}
	throttle, err := readThrottle(c)
	if err != nil {
		return err
	}
	ip, err := netip.ParseAddr(c.String("listen"))
	if err != nil || ip.IsUnspecified() {
		return usageWithHelp(c, "--listen: expected one IP address of this machine, got %q", c.String("listen"))
	}
	if !ip.IsLoopback() && !c.Bool("allow-insecure") {
		return usageWithHelp(c, "a mount has no TLS, so passwords and rows would reach %s in clear text: "+
			"use an SSH tunnel to a loopback address, or pass --allow-insecure", ip)
	}
	names, err := storedNames(c, c.Args().Tail())
	if err != nil {
		return err
	}
	o := backup.MountOptions{
		ReadOptions: readOptions(c, names, throttle), To: c.String("to"), Roles: c.Bool("roles"), Listen: ip.String(), Release: version(),
		CQLPort: c.Int("native-transport-port"), HTTPPort: c.Int("http-port"), PostgresPort: c.Int("postgres-port"),
	}
	return d.Mount(c.Context, o, func(m backup.Mounted) error {
		return printResult(c, m, func() { printMounted(&m) })
	})
}

func printMounted(m *backup.Mounted) {
	printLines(m.Notes)
	for _, what := range m.Missing {
		stdout.Println("Not in the mount:", what)
	}
	what := "Backup " + m.ID
	if !m.AsOf.IsZero() {
		what += ", replayed up to " + m.AsOf.Format(time.RFC3339Nano) + ","
	}
	stdout.Printf("%s is mounted read-only: %s\n", what, m.FullNames.Join(m.Tables, ", "))
	user := cmp.Or(m.User, "ROLE")
	stdout.Printf("  CQL         nodedb shell %s --username %s\n", m.CQL, user)
	stdout.Printf("  PostgreSQL  psql postgres://%s@%s\n  HTTP        http://%s\n", user, m.Postgres, m.HTTP)
	if m.Password != "" {
		stdout.Printf("  Password    %s\n", m.Password)
	}
	stdout.Println("Press Ctrl-C to unmount it.")
}
