package destination

import (
	"cmp"
	"context"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
)

// mockAWS points every service that could give credentials to a server of the test. That server is an STS which accepts
// one token. It counts all other requests, such as those for instance metadata.
func mockAWS(t *testing.T) (dir string, others *atomic.Int32) {
	dir, others = t.TempDir(), new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("Action") != "AssumeRoleWithWebIdentity" {
			others.Add(1)
		}
		if r.FormValue("WebIdentityToken") != "good token" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_, _ = fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
			<AccessKeyId>web</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>
			<Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
	}))
	t.Cleanup(server.Close)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for name, text := range map[string]string{
		"credentials": "[work]\naws_access_key_id = work\naws_secret_access_key = s\n",
		"config": "[profile work]\nregion = eu-west-1\n" +
			"[profile store]\naws_access_key_id = store\naws_secret_access_key = s\nendpoint_url = http://127.0.0.1:1\n" +
			"[profile role]\nrole_arn = arn:aws:iam::123456789012:role/backup\nsource_profile = work\n",
		"good": "good token", "bad": "bad token",
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "credentials"))
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(dir, "config"))
	t.Setenv("AWS_ENDPOINT_URL_STS", server.URL)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.URL)
	return dir, others
}

func TestS3SettingsFollowTheAWSConventions(t *testing.T) {
	const keys, role = "ACCESS_KEY_ID=env SECRET_ACCESS_KEY=s ", "ROLE_ARN=arn:aws:iam::123456789012:role/backup WEB_IDENTITY_TOKEN_FILE=DIR/"
	for variables, want := range map[string]string{
		keys:                                   "s3.amazonaws.com  env",
		keys + "DEFAULT_REGION=cn-north-1":     "s3.cn-north-1.amazonaws.com.cn cn-north-1 env",
		"PROFILE=work":                         "s3.eu-west-1.amazonaws.com eu-west-1 work",
		"PROFILE=store":                        "127.0.0.1:1  store",
		"PROFILE=missing":                      "profile, missing",
		role + "good":                          "s3.amazonaws.com  web",
		role + "bad":                           "getting AWS credentials",
		"":                                     "no credentials were found",
		"ENDPOINT_URL=http://127.0.0.1:2":      "127.0.0.1:2  unsigned",
		keys + "ENDPOINT_URL_S3=store.example": "must be the object store's URL",
	} {
		t.Run(variables, func(t *testing.T) {
			dir, others := mockAWS(t)
			for variable := range strings.FieldsSeq(strings.ReplaceAll(variables, "DIR", dir)) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv("AWS_"+name, value)
			}
			s, err := loadS3Settings(t.Context())
			got := fmt.Sprint(err)
			if err == nil {
				value, _ := s.Credentials.GetWithContext(nil)
				got = s.Endpoint.Host + " " + s.Region + " " + cmp.Or(value.AccessKeyID, "unsigned")
			}
			if !strings.Contains(got, want) || others.Load() > 0 {
				t.Errorf("got %q and %d requests for metadata; want %q and none", got, others.Load(), want)
			}
		})
	}
}

func TestRolesAreAssumedAtTheEndpointForAllServices(t *testing.T) {
	for _, profile := range []string{"", "role"} {
		dir, _ := mockAWS(t)
		must(t, os.Unsetenv("AWS_ENDPOINT_URL_STS"))
		t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
		t.Setenv("AWS_PROFILE", profile)
		if profile == "" {
			t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backup")
			t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", filepath.Join(dir, "good"))
		}
		offline := awshttp.NewBuildableClient().WithTransportOptions(func(transport *http.Transport) {
			transport.Proxy = nil
			transport.DialContext = func(_ context.Context, _, address string) (net.Conn, error) {
				return nil, fmt.Errorf("dialed %s", address)
			}
		})
		_, err := loadS3Settings(t.Context(), awsconfig.WithHTTPClient(offline), awsconfig.WithRetryMaxAttempts(1))
		if !strings.Contains(fmt.Sprint(err), "dialed 127.0.0.1:1") {
			t.Errorf("profile %q: %v", profile, err)
		}
	}
}

func TestS3TrustsTheCABundle(t *testing.T) {
	dir, _ := mockAWS(t)
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	bundle := filepath.Join(dir, "ca.pem")
	must(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Setenv("AWS_CA_BUNDLE", bundle)
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
	t.Setenv("AWS_PROFILE", "work")
	opened, err := openBucket("safe/a")
	must(t, err)
	_, err = opened.(*bucket).client.BucketExists(t.Context(), "safe")
	must(t, err)
}
