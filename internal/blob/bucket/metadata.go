package bucket

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
)

// metadataVariable is the standard AWS switch for the EC2 instance metadata service, which supplies the region and the
// credentials of the instance role. Outside EC2 its address is unused or belongs to something else, yet the AWS SDK
// queries it on any machine that lacks credentials. Weir makes this opt-in: the variable must be "false".
const metadataVariable = "AWS_EC2_METADATA_DISABLED"

// metadataEnabled reports whether the user has opted in to the instance metadata service. If the variable is unset,
// metadataEnabled sets it to "true", because the SDK reads it in several places.
func metadataEnabled() (bool, error) {
	switch value := os.Getenv(metadataVariable); {
	case strings.EqualFold(value, "false"):
		return true, nil
	case value == "":
		return false, os.Setenv(metadataVariable, "true")
	}
	return false, nil
}

// withRegion adds the region to an S3 URL that has neither a region nor an endpoint.
func withRegion(ctx context.Context, u *url.URL) (*url.URL, error) {
	useMetadata, err := metadataEnabled()
	query := u.Query()
	if err != nil || query.Has("region") || query.Has("endpoint") {
		return u, err
	}
	region, err := findRegion(ctx, query.Get("profile"), useMetadata)
	query.Set("region", region)
	complete := *u
	complete.RawQuery = query.Encode()
	return &complete, err
}

// findRegion returns the region from the AWS configuration, falling back to instance metadata if useMetadata is set.
func findRegion(ctx context.Context, profile string, useMetadata bool) (string, error) {
	cfg, err := config.LoadDefaultConfig(ctx, config.WithSharedConfigProfile(profile))
	if err != nil || cfg.Region != "" {
		return cfg.Region, err
	}
	if !useMetadata {
		return "", errNoRegion
	}
	response, err := imds.NewFromConfig(cfg).GetRegion(ctx, nil)
	if err != nil {
		return "", fmt.Errorf("get the region from instance metadata: %w; set AWS_REGION instead", err)
	}
	return response.Region, nil
}
