package httpapi

import (
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
)

// spool creates a temporary file for an upload. Its bytes count against Options.MaxSpool until it is closed.
func (s *Server) spool() (formats.SpoolFile, error) {
	if s.opts.Spool == nil {
		return nil, wire.Errorf(wire.CodeInvalid, "this server can't store uploads; load the file with `nodedb load`")
	}
	f, err := s.opts.Spool()
	if err != nil {
		return nil, spoolFailed(err)
	}
	return &spoolFile{SpoolFile: f, server: s}, nil
}

// spoolFailed reports a failure of the node's disk, which is not a fault of the uploaded file.
func spoolFailed(err error) error {
	return wire.Errorf(wire.CodeOverloaded, "the node can't store the upload: %v", err)
}

type spoolFile struct {
	formats.SpoolFile
	server *Server
	size   int64
}

func (f *spoolFile) Write(b []byte) (int, error) {
	f.size += int64(len(b))
	if limit := f.server.opts.MaxSpool; f.server.spooled.Add(int64(len(b))) > limit {
		return 0, wire.Errorf(wire.CodeOverloaded, "the uploads on this node need more than %d MiB of temporary files; "+
			"try again later, or load the file with `nodedb load`", limit>>20)
	}
	n, err := f.SpoolFile.Write(b)
	if err != nil {
		return n, spoolFailed(err)
	}
	return n, nil
}

func (f *spoolFile) Close() error {
	f.server.spooled.Add(-f.size)
	f.size = 0
	return f.SpoolFile.Close()
}
