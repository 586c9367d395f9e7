package config

import "testing"

func TestOrigins(t *testing.T) {
	for given, want := range map[string]string{
		"https://App.Example.com:443/": "https://app.example.com", "http://a.test:80": "http://a.test",
		"https://a.test:80": "https://a.test:80", "http://[::1]:8080": "http://[::1]:8080",
		"capacitor://localhost": "capacitor://localhost",

		"*": "", "null": "", "https://*.a.test": "", "localhost:3000": "", "https://a.test/app": "", "file://": "",
		"https://user@a.test": "", "": "",
	} {
		c := Config{HTTPOrigins: []string{given}}
		if err := c.validateOrigins(); (err != nil) != (want == "") || err == nil && c.Origins()[0] != want {
			t.Errorf("%q gives %q and %v, want %q", given, c.Origins(), err, want)
		}
	}
}
