//go:build clouds

package bucket

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"cloud.google.com/go/storage"
	"github.com/googleapis/gax-go/v2"
	"gocloud.dev/blob"
	"gocloud.dev/blob/gcsblob"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
)

// googleMetadataVariable enables the metadata service of Compute Engine if it is "false", like metadataVariable. The SDK
// has no such switch.
const googleMetadataVariable = "GOOGLE_METADATA_DISABLED"

var errNoGoogleCredentials error = &friendlyError{
	"no credentials for the bucket; set GOOGLE_CREDENTIALS, GOOGLE_APPLICATION_CREDENTIALS or, on Google Cloud, " +
		googleMetadataVariable + "=false in the environment", ErrNoCredentials,
}

var googleTokens shared[oauth2.TokenSource]

// openGoogle returns a new client of a bucket in Google Cloud Storage.
func openGoogle(ctx context.Context, u *url.URL, options ...option.ClientOption) (*blob.Bucket, error) {
	httpClient := &http.Client{Transport: googleConnections}
	anonymous, _ := strconv.ParseBool(u.Query().Get("anonymous")) // An invalid value counts as false.
	if !anonymous && os.Getenv(googleEmulatorVariable) == "" {
		tokens, err := googleTokens.get("", func() (oauth2.TokenSource, error) { return findGoogleTokens(context.WithoutCancel(ctx)) })
		if err != nil {
			return nil, err
		}
		httpClient.Transport = &oauth2.Transport{Source: tokens, Base: googleConnections}
	}
	// Even with an HTTP client, the SDK would query the metadata service for credentials and for the labels of its metrics.
	options = append(options, option.WithHTTPClient(httpClient), option.WithoutAuthentication(), storage.WithDisabledClientMetrics())
	client, err := storage.NewClient(ctx, options...)
	if err != nil {
		return nil, err
	}
	client.SetRetry(storage.WithMaxAttempts(sdkAttempts), storage.WithBackoff(gax.Backoff{Initial: 100 * time.Millisecond, Max: time.Second}))
	return gcsblob.OpenBucket(ctx, nil, u.Host, &gcsblob.Options{Client: client})
}

// findGoogleTokens looks for a key in GOOGLE_CREDENTIALS, and then for the application default credentials.
func findGoogleTokens(ctx context.Context) (oauth2.TokenSource, error) {
	const scope = "https://www.googleapis.com/auth/cloud-platform"
	source, key := googleKeyVariable, []byte(os.Getenv(googleKeyVariable))
	if len(key) == 0 {
		named := os.Getenv("GOOGLE_APPLICATION_CREDENTIALS")
		source = cmp.Or(named, filepath.Join("/", os.Getenv("HOME"), ".config", "gcloud", "application_default_credentials.json"))
		var err error
		switch key, err = os.ReadFile(source); {
		case err == nil:
		case named != "":
			return nil, &friendlyError{"GOOGLE_APPLICATION_CREDENTIALS: " + err.Error(), fs.ErrPermission}
		case strings.EqualFold(os.Getenv(googleMetadataVariable), "false"):
			return google.ComputeTokenSource("", scope), nil
		default:
			return nil, errNoGoogleCredentials
		}
	}
	// A request for a token ignores the context of the request that needs it.
	ctx = context.WithValue(ctx, oauth2.HTTPClient, &http.Client{Transport: googleConnections, Timeout: attemptTimeout})
	var header struct{ Type google.CredentialsType }
	_ = json.Unmarshal(key, &header) // The next call reports invalid JSON.
	credentials, err := google.CredentialsFromJSONWithType(ctx, key, header.Type, scope)
	if err != nil {
		return nil, &friendlyError{fmt.Sprintf("%s: %v; it must hold the JSON key of a service account", source, err), fs.ErrPermission}
	}
	return credentials.TokenSource, nil
}

// googleResponse returns the status and the reason of the response of Google Cloud that caused err, or 0.
func googleResponse(err error) (status int, reason string) {
	if token, ok := errors.AsType[*oauth2.RetrieveError](err); ok && token.Response != nil {
		return tokenStatus(token.Response), fmt.Sprintf("get a token: %.300s", strings.Join(strings.Fields(string(token.Body)), " "))
	}
	if response, ok := errors.AsType[*googleapi.Error](err); ok {
		return response.Code, cmp.Or(response.Message, xmlReason([]byte(response.Body)), http.StatusText(response.Code))
	}
	return 0, ""
}

// readOptions keep Google Cloud Storage from decompressing an object, after which its size and ranges would be wrong.
var readOptions = &blob.ReaderOptions{BeforeRead: func(as func(any) bool) error {
	if object := (**storage.ObjectHandle)(nil); as(&object) {
		*object = (*object).ReadCompressed(true)
	}
	return nil
}}

// writeUnbuffered makes a write to Google Cloud Storage use a single request. The SDK would otherwise allocate 16 MiB per
// write to be able to resume it.
func writeUnbuffered(as func(any) bool) error {
	if writer := (*storage.Writer)(nil); as(&writer) {
		writer.ChunkSize = 0
	}
	return nil
}
