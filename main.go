// Command nodedb is a peer-to-peer, wide-column database: one binary, the same on every host.
package main

import (
	"embed"
	"io/fs"
	"os"

	"github.com/nodedb/nodedb/node/cli"
)

// flights is the demo's data set: all flights that left New York City in 2013 (CC0).
//
//go:embed testdata/nycflights13
var flights embed.FS

// flightFiles are the files of flights alone.
func flightFiles() fs.FS {
	files, err := fs.Sub(flights, "testdata/nycflights13")
	if err != nil {
		panic(err) // only for an invalid name
	}
	return files
}

func main() {
	p, login := cli.ThisProcess(), cli.WithLogin
	os.Exit(cli.Run(os.Args,
		cli.StartCommand(),
		cli.DemoCommand(flightFiles()),
		cli.CertCommand(),
		cli.HealthCommand(),
		login(cli.StatusCommand()),
		login(cli.RemoveCommand()),
		login(cli.DecommissionCommand()),
		login(cli.RecoverCommand()),
		login(cli.RingCommand()),
		login(cli.RepairCommand()),
		login(cli.ShellCommand()),
		login(cli.LoadCommand()),
		login(cli.UnloadCommand()),
		login(cli.ImportCommand()),
		login(cli.BenchCommand(flightFiles())),
		login(cli.TombstonesCommand()),
		login(cli.HotCommand()),
		login(cli.ScrubCommand()),
		login(cli.BackupCommand(p)),
		login(cli.RestoreCommand(p)),
		login(cli.DoctorCommand(p)),
		login(cli.SettingsCommand(p)),
		cli.NodetoolCommand(p),
		cli.GenerateCommand(),
		cli.VersionCommand(p),
	))
}
