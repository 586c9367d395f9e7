package destination

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// credentialsTimeout bounds one request for temporary credentials.
	credentialsTimeout = time.Minute
	// renewBefore is how long before their expiry temporary credentials are renewed.
	renewBefore = 5 * time.Minute
)

// S3Settings say where a bucket is and who uses it.
type S3Settings struct {
	Endpoint    *url.URL
	Region      string
	Credentials *credentials.Credentials
	roots       *x509.CertPool // nil: those of the system
}

// loadS3Settings reads the variables and shared files as the AWS tools do. The one difference is that the instance
// metadata service is never queried unless AWS_EC2_METADATA_DISABLED=false asks for it.
func loadS3Settings(ctx context.Context, options ...func(*awsconfig.LoadOptions) error) (S3Settings, error) {
	metadata := imds.ClientDisabled
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "false") {
		metadata = imds.ClientEnabled
	}
	options = append(options,
		awsconfig.WithEC2IMDSClientEnableState(metadata),
		awsconfig.WithDefaultsMode(aws.DefaultsModeLegacy), // the mode "auto" would query the metadata service
		awsconfig.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = renewBefore }))
	cfg, err := awsconfig.LoadDefaultConfig(ctx, options...)
	if err != nil {
		return S3Settings{}, fmt.Errorf("reading the AWS settings: %w", err)
	}
	custom := customEndpoint(ctx, &cfg)
	s := S3Settings{Region: cfg.Region, roots: caBundle(&cfg)}
	s.Endpoint, err = url.Parse(cmp.Or(custom, awsEndpoint(cfg.Region)))
	if err != nil || s.Endpoint.Host == "" || s.Endpoint.Scheme != "http" && s.Endpoint.Scheme != "https" {
		return s, errors.New("AWS_ENDPOINT_URL must be the object store's URL, such as https://HOST; unset it for Amazon S3")
	}
	if metadata == imds.ClientDisabled && aws.IsCredentialsProvider(cfg.Credentials, (*ec2rolecreds.Provider)(nil)) {
		if custom != "" { // a store that requires no login
			s.Credentials = credentials.NewStatic("", "", "", credentials.SignatureAnonymous)
			return s, nil
		}
		return s, errors.New("no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE. " +
			"For an EC2 instance's role set AWS_EC2_METADATA_DISABLED=false, and for another store AWS_ENDPOINT_URL")
	}
	if cfg, err = awsconfig.LoadDefaultConfig(ctx, append(options, stsOptions(cfg.BaseEndpoint)...)...); err != nil {
		return s, fmt.Errorf("reading the AWS settings: %w", err)
	}
	s.Credentials = credentials.New(awsCredentials{cfg.Credentials})
	if _, err := s.Credentials.GetWithContext(nil); err != nil {
		return s, fmt.Errorf("getting AWS credentials: %w", err)
	}
	return s, nil
}

// stsOptions make roles be assumed at the endpoint for all services, unless STS has one of its own. The SDK creates its
// STS client before it reads that setting, and would send the token that is meant for another store to Amazon.
func stsOptions(endpoint *string) []func(*awsconfig.LoadOptions) error {
	redirect := func(client *sts.Client) *sts.Client {
		return sts.New(client.Options(), func(o *sts.Options) { o.BaseEndpoint = cmp.Or(o.BaseEndpoint, endpoint) })
	}
	return []func(*awsconfig.LoadOptions) error{
		awsconfig.WithDefaultRegion("us-east-1"), // STS can't be called without a region
		awsconfig.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = redirect(client)
			}
		}),
		awsconfig.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = redirect(client)
			}
		}),
	}
}

// caBundle returns the certificates of AWS_CA_BUNDLE or of a profile's ca_bundle, or nil.
func caBundle(cfg *aws.Config) *x509.CertPool {
	client, ok := cfg.HTTPClient.(*awshttp.BuildableClient)
	if !ok {
		return nil
	}
	if config := client.GetTransport().TLSClientConfig; config != nil {
		return config.RootCAs
	}
	return nil
}

// customEndpoint returns the endpoint that the settings name for S3 or for all services, or "".
func customEndpoint(ctx context.Context, cfg *aws.Config) string {
	type perService interface {
		GetServiceBaseEndpoint(ctx context.Context, service string) (string, bool, error)
	}
	if endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")); endpoint != "" {
		return endpoint
	}
	for _, source := range cfg.ConfigSources {
		if services, ok := source.(perService); ok {
			if endpoint, found, err := services.GetServiceBaseEndpoint(ctx, "S3"); found && err == nil {
				return endpoint
			}
		}
	}
	return aws.ToString(cfg.BaseEndpoint)
}

func awsEndpoint(region string) string {
	switch {
	case region == "":
		return "https://s3.amazonaws.com" // the client then asks for the bucket's region
	case strings.HasPrefix(region, "cn-"):
		return "https://s3." + region + ".amazonaws.com.cn"
	}
	return "https://s3." + region + ".amazonaws.com"
}

// awsCredentials gives the S3 client the credentials of the AWS SDK, which caches and renews them.
type awsCredentials struct{ provider aws.CredentialsProvider }

func (awsCredentials) IsExpired() bool { return true }

func (c awsCredentials) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return c.Retrieve()
}

func (c awsCredentials) Retrieve() (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(context.Background(), credentialsTimeout)
	defer cancel()
	got, err := c.provider.Retrieve(ctx)
	return credentials.Value{
		AccessKeyID: got.AccessKeyID, SecretAccessKey: got.SecretAccessKey, SessionToken: got.SessionToken,
		SignerType: credentials.SignatureV4,
	}, err
}
