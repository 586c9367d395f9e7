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
	os.Exit(cli.Run(os.Args, cli.Commands(flightFiles())...))
}
