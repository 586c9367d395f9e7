// Package storeapi has the requests, results and errors of a node's store, as plain data and small interfaces. The
// coordinator and the query engine import this package and not package storage, so they neither compile Pebble's
// generic types nor depend on how rows are stored. Start reading at ReadSpec.
package storeapi
