package s3

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/server/sigv4"
)

// maxFraming bounds a chunk's first line, and all that follows the last chunk, in bytes.
const maxFraming = 4096

// chunkReader decodes an aws-chunked body:
//
//	size in hex [";chunk-signature=" signature] CRLF data CRLF     any number of times
//	"0"         [";chunk-signature=" signature] CRLF
//	[name ":" value CRLF ["x-amz-trailer-signature:" signature CRLF]] CRLF
//
// It buffers no chunk, so it returns data before that chunk's signature is verified. Nothing is visible until io.EOF.
type chunkReader struct {
	in     *bufio.Reader
	signed *sigv4.Signed
	hash   hash.Hash // of the current chunk; nil if signatures are not verified

	inChunk   bool
	left      int64 // bytes of the current chunk
	signature string

	trailerName, trailerValue string
}

func newChunkReader(in io.Reader, signed *sigv4.Signed, hasSignatures bool) *chunkReader {
	c := &chunkReader{in: bufio.NewReaderSize(in, maxFraming), signed: signed}
	if hasSignatures && signed.Verifies() {
		c.hash = sha256.New()
	}
	return c
}

var (
	errFraming  = errorf(invalidRequest, "the aws-chunked body is malformed")
	errCutShort = errorf(incompleteBody, "the aws-chunked body ends before its last chunk")
)

// Read implements io.Reader. It must not be called after an error.
func (c *chunkReader) Read(p []byte) (int, error) {
	if c.left == 0 {
		if err := c.nextChunk(); err != nil {
			return 0, err
		}
	}
	n, err := c.in.Read(p[:min(int64(len(p)), c.left)])
	c.left -= int64(n)
	if c.hash != nil {
		c.hash.Write(p[:n])
	}
	if err == io.EOF {
		err = errCutShort
	}
	return n, err
}

func (c *chunkReader) line() (string, error) {
	line, err := c.in.ReadSlice('\n')
	text, ok := strings.CutSuffix(string(line), "\r\n")
	switch {
	case err == io.EOF:
		return "", errCutShort
	case errors.Is(err, bufio.ErrBufferFull), err == nil && !ok:
		return "", errFraming
	}
	return text, err
}

// nextChunk ends the current chunk, and begins the next. After the last one it returns io.EOF.
func (c *chunkReader) nextChunk() error {
	if c.inChunk {
		rest, err := c.line()
		if err != nil {
			return err
		}
		if rest != "" {
			return errFraming
		}
		if err := c.verifyChunk(); err != nil {
			return err
		}
	}
	line, err := c.line()
	if err != nil {
		return err
	}
	digits, extension, _ := strings.Cut(line, ";")
	size, err := strconv.ParseUint(digits, 16, 63)
	if err != nil {
		return errFraming
	}
	c.inChunk, c.left, c.signature = true, int64(size), strings.TrimPrefix(extension, "chunk-signature=")
	if size > 0 {
		return nil
	}
	if err := c.verifyChunk(); err != nil {
		return err
	}
	return c.readTrailer()
}

func (c *chunkReader) verifyChunk() error {
	if c.hash == nil {
		return nil
	}
	defer c.hash.Reset()
	return c.signed.VerifyChunk(c.signature, c.hash.Sum(nil))
}

// readTrailer returns io.EOF if all is well. Clients differ in their line ends and empty lines here.
func (c *chunkReader) readTrailer() error {
	rest, err := io.ReadAll(io.LimitReader(c.in, maxFraming))
	if err != nil {
		return err
	}
	if len(rest) == maxFraming {
		return errFraming
	}
	var signature string
	for _, line := range strings.FieldsFunc(string(rest), func(r rune) bool { return r == '\r' || r == '\n' }) {
		name, value, ok := strings.Cut(line, ":")
		name, value = strings.ToLower(name), strings.TrimSpace(value)
		switch {
		case name == "x-amz-trailer-signature":
			signature = value
		case !ok || name == "" || c.trailerName != "":
			return errFraming
		default:
			c.trailerName, c.trailerValue = name, value
		}
	}
	if c.hash != nil && c.trailerName != "" {
		if err := c.signed.VerifyTrailer(signature, []byte(c.trailerName+":"+c.trailerValue+"\n")); err != nil {
			return err
		}
	}
	return io.EOF
}
