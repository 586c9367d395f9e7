package cli

import (
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/security"
)

// quietRecheck is how long the check of a stopped node's tables may take without a message.
const quietRecheck = 2 * time.Second

// recheckData is the last step of nodedb scrub --accept-data-loss.
func recheckData(c *cli.Context) (*doctor.Recheck, error) {
	fs, err := security.StoredFS(c.Context, &config.Config{
		Data: c.String("data"), EncryptionKeyFile: c.String("encryption-key-file"),
		EncryptionKeyCommand: c.String("encryption-key-command"),
	})
	if err != nil {
		return nil, err
	}
	defer time.AfterFunc(quietRecheck, func() {
		stderr.Println("Salvaging rows, rebuilding indexes and checking constraints. " +
			"If this is interrupted, the node does it when it starts.")
	}).Stop()
	r, err := node.RecheckData(c.Context, fs, c.String("data"))
	return &r, err
}

func printRecheck(c *cli.Context, r *doctor.Recheck) {
	if r == nil || c.Bool("json") {
		return
	}
	for _, v := range r.Violations {
		stdout.Println("VIOLATED", v.Table, v.Problem())
	}
	if r.Violations != nil {
		stdout.Println(doctor.ViolationFix, "Until then, nodedb doctor lists them.")
	}
	for _, name := range r.Sequences {
		stdout.Printf("Sequence %s may have lost its position, and no column shows it. Call setval, or it may repeat numbers.\n", name)
	}
	if r.Waits != "" {
		stdout.Println("The node finishes the repair when it starts, because this command cannot:", r.Waits)
	}
	if r.Pending != nil {
		stdout.Printf("If writes are lost, the node rebuilds the indexes and checks the constraints of these tables when it starts: %s\n"+
			"nodedb doctor then names the rows that violate a constraint.\n", strings.Join(r.Pending, ", "))
	}
}
