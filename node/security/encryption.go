package security

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/crypt"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
)

// ColumnsFolder is the folder of the data directory that holds the columnar cache.
const ColumnsFolder = "columns"

// progressEvery is how often the log reports the progress of a key change.
const progressEvery = 30 * time.Second

// keyTimeout bounds encryption_key_command.
const keyTimeout = time.Minute

// DataFS wraps fs with the encryption and the tablespaces that the settings specify. It first rewrites the files that are
// encrypted with any key but the first, once it is sure that no tablespace is missing.
// A key rotation also covers the further folders, in the data directory and in each tablespace.
func DataFS(ctx context.Context, fs disk.FS, c *config.Config, logger *slog.Logger, further ...string) (disk.FS, error) {
	keys, err := keysOf(ctx, c)
	if err != nil {
		return nil, err
	}
	tablespaces, err := tablespace.Parse(c.Tablespaces)
	if err != nil {
		return nil, fmt.Errorf("%w: tablespaces: %w", config.ErrConfig, err)
	}
	if err := tablespace.Attach(fs, c.Data, tablespaces); err != nil {
		return nil, err
	}
	var others []string
	for _, t := range tablespaces {
		others = append(others, t.Folders()...)
	}
	for _, folder := range further {
		others = append(others, fs.PathJoin(c.Data, folder))
		for _, t := range tablespaces {
			others = append(others, fs.PathJoin(t.Dir, folder))
		}
	}
	files, said := 0, time.Time{}
	fs, err = crypt.Open(ctx, crypt.Options{
		FS: fs, Dir: c.Data, Folders: []string{"store", "hints", "snapshots", "history"}, Lock: fs.PathJoin(c.Data, "store", "LOCK"), Keys: keys,
		Caches: []string{ColumnsFolder}, Others: others,
		Restored: func(path string) {
			logger.Warn("a file is missing, damaged or outdated; writing it again, with no loss of data", "file", path)
		},
		Rewritten: func(string) {
			if files++; time.Since(said) > progressEvery {
				said = time.Now()
				logger.Info("the encryption key has changed: rewriting files", "done", files)
			}
		},
	})
	if errors.Is(err, crypt.ErrKey) {
		err = fmt.Errorf("%w: set encryption_key_file or encryption_key_command; after a key rotation, put the "+
			"previous key on a line below the new key", err)
	}
	return tablespace.Over(fs, c.Data, tablespaces), err
}

// StoredFS returns a file system that reads the data of a stopped node with that node's key.
func StoredFS(ctx context.Context, c *config.Config) (disk.FS, error) {
	keys, err := keysOf(ctx, c)
	if err != nil {
		return nil, err
	}
	tablespaces, err := tablespace.Recorded(disk.Real(), c.Data)
	if err != nil {
		return nil, err
	}
	fs, err := crypt.Open(ctx, crypt.Options{FS: disk.Real(), Dir: c.Data, Keys: keys, AsItIs: true})
	return tablespace.Over(fs, c.Data, tablespaces), err
}

func keysOf(ctx context.Context, c *config.Config) (keys []crypt.Key, err error) {
	setting, text := "encryption_key_file", []byte(nil)
	switch {
	case c.EncryptionKeyFile != "" && c.EncryptionKeyCommand != "":
		err = errors.New("cannot be combined with encryption_key_command")
	case c.EncryptionKeyFile != "":
		text, err = textfile.Read(c.EncryptionKeyFile)
	case c.EncryptionKeyCommand != "":
		ctx, cancel := context.WithTimeout(ctx, keyTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", c.EncryptionKeyCommand)
		setting, cmd.Stderr, cmd.WaitDelay = "encryption_key_command", os.Stderr, time.Second
		if text, err = cmd.Output(); err == nil {
			text, err = textfile.Decode(text)
		}
	default:
		return nil, nil
	}
	if err == nil {
		keys, err = crypt.ParseKeys(string(text))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	return keys, nil
}
