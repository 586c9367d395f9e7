package main

import (
	"errors"
	"log"
	"os"

	"github.com/nodedb/nodedb/node/packaging/pages"
)

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1:]...); err != nil {
		log.Fatal(err)
	}
}

func run(args ...string) error {
	switch {
	case len(args) == 3 && args[0] == "licenses":
		return writeLicenses(args[1], args[2])
	case len(args) == 2 && args[0] == "manual":
		return pages.Copy(args[1], os.DirFS("."), "LICENSE", "README.md", "CHANGELOG.md", "docs")
	case len(args) == 2 && args[0] == "links":
		return pages.Check(os.DirFS(args[1]), ".")
	}
	return errors.New("usage: docgen licenses FOLDER BINARY | manual FOLDER | links FOLDER")
}
