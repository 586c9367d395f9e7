package httpapi

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"net/http"
	"slices"
	"time"
)

// This file reads the parameters that clients send in a body, as curl's -d, --json and -F do. Together they may be as
// large as those in a URL, which is maxHeader.

const multipartType = "multipart/form-data"

// postedArguments reads the body of a route that has no other use for it.
func (s *Server) postedArguments(w http.ResponseWriter, r *http.Request) (all []argument, _ *Problem) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(s.opts.HeaderTimeout)) // a test's recorder has none
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxHeader))
	_ = control.SetReadDeadline(time.Time{})
	text := bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\ufeff")))
	switch boundary, isForm := formBoundary(r); {
	case err != nil:
	case isForm:
		all, _, err = readMultipart(multipart.NewReader(bytes.NewReader(body), boundary), nil)
	case bytes.HasPrefix(text, []byte("{")):
		all, err = jsonArguments(text)
	default:
		all = parseArguments(string(text))
	}
	if err != nil {
		return nil, invalidf("the body could not be read as parameters: %+.200q", err.Error())
	}
	return all, nil
}

// jsonArguments reads the members of an object. An array repeats its parameter, and null omits it.
func jsonArguments(body []byte) (all []argument, _ error) {
	var members map[string]jsontext.Value
	if p := decode(body, &members); p != nil {
		return nil, errors.New(p.Detail)
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		var values []jsontext.Value
		if json.Unmarshal(members[name], &values) != nil { // it is no array
			values = []jsontext.Value{members[name]}
		}
		for _, value := range values {
			switch value.Kind() {
			case 'n':
			case '"':
				text, err := jsontext.AppendUnquote(nil, value)
				all = append(all, argument{name: name, value: string(text), err: err})
			case '{', '[':
				all = append(all, argument{name: name, err: errors.New("expected a string, a number or a boolean")})
			default:
				all = append(all, argument{name: name, value: string(value)})
			}
		}
	}
	return all, nil
}

// formBoundary returns what separates the parts of a multipart form.
func formBoundary(r *http.Request) (boundary string, isForm bool) {
	kind, parameters, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // an invalid type is not that of a form
	return parameters["boundary"], kind == multipartType
}

// fileField is the field of a form that has the file even without a file name, as when FormData is given a string.
const fileField = "file"

// filePart describes the file of a form.
type filePart struct {
	size        int64
	contentType string
}

// readMultipart returns the fields of a form, and copies its only file to a writer. Without one, all parts are fields.
func readMultipart(form *multipart.Reader, file io.Writer) (fields []argument, found *filePart, _ error) {
	for room := maxHeader; room > 0; {
		part, err := form.NextPart()
		switch {
		case err == io.EOF: //nolint:errorlint // a form that is cut short has an error that wraps io.EOF
			return fields, found, nil
		case err != nil:
		case file == nil || part.FileName() == "" && part.FormName() != fileField:
			var value []byte
			value, err = io.ReadAll(io.LimitReader(part, int64(room)))
			fields = append(fields, argument{name: part.FormName(), value: string(value)})
			room -= len(part.FormName()) + len("=") + len(value)
		case found != nil:
			err = fmt.Errorf("it has a second file, %.80q; send one file with each request", part.FileName())
		default:
			found = &filePart{contentType: part.Header.Get("Content-Type")}
			if found.size, err = io.Copy(file, part); found.size == 0 && part.FileName() == "" { // the user has chosen no file
				found, room = nil, room-len(fileField)
			}
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return nil, nil, fmt.Errorf("its fields have more than %d bytes", maxHeader)
}
