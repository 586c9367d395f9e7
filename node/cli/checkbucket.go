package cli

import (
	"fmt"
	"net/http"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/objectstore"
)

// CheckBucketCommand is `nodedb check-bucket`.
func CheckBucketCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "check-bucket",
		Usage: "verify that every object of an S3 bucket has all its chunks",
		Description: `The node reads all objects of the bucket, and verifies the checksum of each chunk. Nothing is changed.
The exit status is 3 if an object is damaged. nodedb restore runs this check by itself.

Examples:
  nodedb check-bucket --bucket photos 127.0.0.2`,
		Flags: []cli.Flag{&cli.StringFlag{Name: "bucket", Usage: "`NAME` of the bucket"}},
		Action: func(c *cli.Context) error {
			if !objectstore.IsBucketName(c.String("bucket")) {
				return usageWithHelp(c, "--bucket must be the name of a bucket")
			}
			result, err := checkBucket(c)
			if err != nil {
				return err
			}
			if err = printResult(c, result, func() { printBucketCheck(&result) }); err == nil && result.Damaged > 0 {
				return cli.Exit("", exitDamaged)
			}
			return err
		},
	})
}

func checkBucket(c *cli.Context) (objectstore.BucketCheck, error) {
	path := objectstore.CheckPath(objectstore.Keyspace, objectstore.TableName(c.String("bucket")))
	body, err := openNode(c.Context, c, http.MethodGet, c.Args().First(), path)
	if err != nil {
		return objectstore.BucketCheck{}, err
	}
	defer func() { _ = body.Close() }()
	show := func(text string) {
		if terminal(stderr) {
			eraseProgress()
			stderr.Print(text)
		}
	}
	defer show("")
	return objectstore.ReadCheck(body, func(state objectstore.BucketCheck) { show(bucketCheckLine(&state)) })
}

func bucketCheckLine(c *objectstore.BucketCheck) string {
	return fmt.Sprintf("%d objects, %s: %d damaged", c.Objects, humanize.IBytes(uint64(c.Bytes)), c.Damaged)
}

func printBucketCheck(c *objectstore.BucketCheck) {
	stdout.Println(bucketCheckLine(c))
	for _, o := range c.Listed {
		stdout.Printf("DAMAGED %q: %s\n", o.Key, o.Why)
	}
	if more := c.Damaged - int64(len(c.Listed)); more > 0 {
		stdout.Printf("and %d more\n", more)
	}
	if c.Damaged > 0 {
		stdout.Println("Upload these objects again, or delete them.")
	}
}
