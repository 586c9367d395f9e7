package config

import (
	"fmt"
	"regexp"
	"strings"
)

// originPattern matches what a browser sends as Origin. Applications in a web view have schemes of their own.
var originPattern = regexp.MustCompile(`^[a-z][a-z0-9+.-]*://([a-z0-9_.-]+|\[[0-9a-f:]+\])(:[1-9][0-9]{0,4})?$`)

// Origins returns http_allowed_origins as browsers spell them: in lower case, without a default port or a last slash.
func (c *Config) Origins() (origins []string) {
	for _, origin := range c.HTTPOrigins {
		origin = strings.TrimSuffix(strings.ToLower(origin), "/")
		switch scheme, _, _ := strings.Cut(origin, ":"); scheme {
		case "http":
			origin = strings.TrimSuffix(origin, ":80")
		case "https":
			origin = strings.TrimSuffix(origin, ":443")
		}
		origins = append(origins, origin)
	}
	return origins
}

func (c *Config) validateOrigins() error {
	for i, origin := range c.Origins() {
		if !originPattern.MatchString(origin) {
			return fmt.Errorf("%w: http_allowed_origins: expected an origin such as https://app.example.com or "+
				"http://localhost:5173, in ASCII and without a path or a wildcard, got %q", ErrConfig, c.HTTPOrigins[i])
		}
	}
	return nil
}
