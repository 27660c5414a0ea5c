//go:build clouds

package bucket

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"cloud.google.com/go/storage"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob"
	azureblob "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"gocloud.dev/blob"
)

// Build names this build, which supports all three clouds.
const Build = "clouds"

// sdkAttempts is how often an SDK sends a failing request, which is the default of the AWS SDK.
const sdkAttempts = 3

// openOtherCloud returns a new client of a bucket outside S3. It avoids the drivers' own openers, which query metadata
// services and let a URL select a server or a key file.
func openOtherCloud(ctx context.Context, u *url.URL) (*blob.Bucket, error) {
	if u.Scheme == googleScheme {
		return openGoogle(ctx, u)
	}
	return openAzure(ctx, u)
}

// Requests share an HTTP/2 connection, so without health pings every retry could reuse a connection that has silently
// died. The intervals match those of the SDKs' own transports.
var (
	googleConnections = newTransport(&http.HTTP2Config{SendPingTimeout: 31 * time.Second, PingTimeout: 15 * time.Second})
	azureConnections  = newTransport(&http.HTTP2Config{SendPingTimeout: 10 * time.Second, PingTimeout: 5 * time.Second})
)

// newTransport returns a transport that delivers an object as it is stored, whatever its Content-Encoding.
func newTransport(pings *http.HTTP2Config) *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DisableCompression, t.MaxIdleConnsPerHost = true, maxIdleConnections
	t.HTTP2 = pings
	return t
}

// writeAll stores content in one request where it can. The Writer of Azure's driver panics if a request fails after a
// call of Write, which Upload avoids unless it has a checksum.
func writeAll(ctx context.Context, objects *blob.Bucket, key string, content []byte, options blob.WriterOptions) error {
	if objects.As(new(*container.Client)) {
		return objects.Upload(ctx, key, bytes.NewReader(content), &options)
	}
	options.BeforeWrite = writeUnbuffered
	return objects.WriteAll(ctx, key, content, &options)
}

// responseError is an error response of Google Cloud or Azure, in one line.
type responseError struct {
	friendlyError
	status int
}

func (e *responseError) HTTPStatusCode() int { return e.status }

// normalizeError classifies an error from Google Cloud or Azure as it would be classified in S3. The drivers of these
// clouds report a denied request or a failed DNS lookup as a missing object, so those errors are replaced instead of
// wrapped.
func normalizeError(err error) error {
	status, reason := googleResponse(err)
	if status == 0 {
		status, reason = azureResponse(err)
	}
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		return &responseError{friendlyError{"access denied with the credentials in the environment: " + reason, fs.ErrPermission}, status}
	}
	if status != 0 {
		return &responseError{friendlyError{fmt.Sprintf("HTTP status %d: %s", status, reason), err}, status}
	}
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && httpStatus(err) == 0 && isNotFound(err) {
		return lookup
	}
	return err
}

// tokenStatus returns the status that stands for an error response of a token service, which rejects credentials with
// various client errors.
func tokenStatus(response *http.Response) int {
	if code := response.StatusCode; code >= 500 || code == http.StatusTooManyRequests || code == http.StatusRequestTimeout {
		return code
	}
	return http.StatusUnauthorized
}

// xmlReason returns the most specific explanation in the XML body of an error response, or "". Only this explanation
// distinguishes an expired token or a wrong clock from a wrong key.
func xmlReason(body []byte) string {
	var response struct{ Message, Details, AuthenticationErrorDetail string }
	if xml.Unmarshal(body, &response) != nil {
		return ""
	}
	reason := cmp.Or(response.AuthenticationErrorDetail, response.Details, response.Message)
	if strings.Contains(strings.ToLower(reason), "string to sign") { // Azure quotes the request and its signature.
		return "the signature does not match"
	}
	reason, _, _ = strings.Cut(reason, "\n") // The ID of the request follows.
	return fmt.Sprintf("%.300s", reason)
}

// versionOf returns the value that changes when an object is replaced.
func versionOf(attributes *blob.Attributes) string {
	if google := new(storage.ObjectAttrs); attributes.As(google) {
		return strconv.FormatInt(google.Generation, 10)
	}
	return attributes.ETag
}

// requireCloudVersion is requireVersion for Google Cloud Storage and Azure.
func requireCloudVersion(as func(any) bool, version string) error {
	var object **storage.ObjectHandle
	var options *azblob.UploadStreamOptions
	switch {
	case as(&object):
		generation, err := strconv.ParseInt(version, 10, 64)
		*object = (*object).If(storage.Conditions{GenerationMatch: generation})
		return err
	case as(&options):
		tag := azcore.ETag(version)
		options.AccessConditions = &azblob.AccessConditions{ModifiedAccessConditions: &azureblob.ModifiedAccessConditions{IfMatch: &tag}}
		return nil
	}
	return errUnconditional
}

// cloudMetadata returns a value of the metadata in a response of Google Cloud Storage or Azure. Names come from HTTP
// headers, and may be capitalized.
func cloudMetadata(reader *blob.Reader, key string) string {
	var google *storage.Reader
	var azure azureblob.DownloadStreamResponse
	metadata := make(http.Header)
	switch {
	case reader.As(&google):
		for name, value := range google.Metadata() {
			metadata.Set(name, value)
		}
	case reader.As(&azure):
		for name, value := range azure.Metadata {
			metadata.Set(name, *value)
		}
	}
	return metadata.Get(key)
}
