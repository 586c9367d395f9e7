package node

import (
	"context"
	"net/http"

	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query/server/dynamodb"
	"github.com/nodedb/nodedb/query/server/httpapi"
)

// serveDynamoDB opens the port of DynamoDB's API, if one is set. Until life ends, the node deletes expired items even without it.
func (n *instance) serveDynamoDB(life context.Context) error {
	service := dynamodb.New(dynamodb.Options{
		Engine: n.doors.engine, Signatures: n.security.Signatures("dynamodb"), AllowsHost: httpapi.HostFilter(n.webNames()),
		Logger: n.logger, Metrics: n.metrics,
	})
	if !n.Mounted {
		n.goWriters(life, service.Run)
	}
	if n.Config.DynamoDBPort == 0 {
		return nil
	}
	l, err := n.listen(n.Config.DynamoDBPort)
	if err != nil {
		return busy("dynamodb_port", err)
	}
	server := service.NewServer(n.doors.connections)
	n.doors.dynamodb = server
	n.jobs.Go(func() {
		n.ended("DynamoDB", http.ErrServerClosed, server.Serve(n.security.ClientListener(n.files.GuardClients(l), security.PlainHTTP)))
	})
	return nil
}

// stopDynamoDB waits for the requests in flight until ctx ends, and then cuts them off.
func (d *listeners) stopDynamoDB(ctx context.Context) error {
	if d.dynamodb == nil {
		return nil
	}
	return d.dynamodb.Shutdown(ctx)
}
