package cli

import (
	"net/http"
	"net/url"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// ReplicationCommand is `nodedb replication`.
func ReplicationCommand() *cli.Command {
	return &cli.Command{
		Name:      "replication",
		Usage:     "show the replication factors, and let them follow the number of nodes",
		ArgsUsage: "[KEYSPACE|DATABASE ...]",
		Description: `A keyspace with automatic replication has a replica on each node of its datacenters, up to three.
Without names, the plan covers the databases, schemas, buckets, series and DynamoDB tables that an
earlier release has created. Nothing changes without --apply.

Examples:
  nodedb replication
  nodedb replication shop --apply --host 127.0.0.2`,
		OnUsageError: usageError,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "apply", Usage: "carry out the plan"}, hostFlag(anyNode), httpPort, jsonFlag(),
		},
		Action: func(c *cli.Context) error {
			method, path := http.MethodGet, "/v1/replication?"
			if c.Bool("apply") {
				method, path = http.MethodPost, "/v1/replication/apply?"
			}
			var plan api.ReplicationPlan
			if err := callNode(c, method, "", path+url.Values{"keyspace": c.Args().Slice()}.Encode(), &plan); err != nil {
				return err
			}
			return printResult(c, plan, func() { api.PrintReplication(stdout, &plan) })
		},
	}
}
