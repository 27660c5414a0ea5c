//go:build clouds

package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"gocloud.dev/blob"
	"gocloud.dev/blob/azureblob"
)

var errNoAzureCredentials error = &friendlyError{
	"no credentials for the bucket; set AZURE_STORAGE_ACCOUNT, and AZURE_STORAGE_KEY or, on Azure, " +
		azureIdentityVariable + "=ManagedIdentityCredential in the environment", ErrNoCredentials,
}

var azureIdentities shared[azcore.TokenCredential]

// openAzure returns a new client of a container in Azure Blob Storage.
func openAzure(ctx context.Context, u *url.URL) (*blob.Bucket, error) {
	client, err := newAzureClient(u.Query().Get("storage_account"), u.Host)
	if err != nil {
		return nil, err
	}
	return azureblob.OpenBucket(ctx, client, nil)
}

// newAzureClient returns the client of a container. If account is empty, the account named in the environment is used. A
// key, SAS token or connection string belongs to the environment's account, and is never used for another account.
func newAzureClient(account, name string) (*container.Client, error) {
	service := azureblob.NewDefaultServiceURLOptions()
	key := os.Getenv("AZURE_STORAGE_KEY")
	connection := os.Getenv("AZURE_STORAGE_CONNECTION_STRING")
	if account != "" && account != service.AccountName {
		service.AccountName = account
		service.SASToken = ""
		key = ""
		connection = ""
	}
	options := &container.ClientOptions{ClientOptions: azureOptions()}
	if connection != "" && key == "" && service.SASToken == "" {
		client, err := container.NewClientFromConnectionString(connection, name, options)
		if err != nil {
			return nil, &friendlyError{"AZURE_STORAGE_CONNECTION_STRING: " + err.Error(), fs.ErrPermission}
		}
		return client, nil
	}
	if service.AccountName == "" {
		return nil, errNoAzureCredentials
	}
	service.SASToken = strings.TrimPrefix(service.SASToken, "?")
	if key != "" {
		service.SASToken = ""
	}
	serviceURL, err := azureServiceURL(service)
	if err != nil {
		return nil, err
	}
	address, err := url.JoinPath(serviceURL, name)
	switch {
	case err != nil: // err would quote the SAS token.
		return nil, errors.New("invalid address of the storage account; check the variables that start with AZURE_STORAGE_")
	case key != "":
		credential, err := container.NewSharedKeyCredential(service.AccountName, key)
		if err != nil {
			return nil, &friendlyError{"AZURE_STORAGE_KEY: " + err.Error(), fs.ErrPermission}
		}
		return container.NewClientWithSharedKeyCredential(address, credential, options)
	case service.SASToken != "":
		return container.NewClientWithNoCredential(address, options)
	}
	identity, err := azureIdentities.get("", findAzureIdentity)
	if err != nil {
		return nil, err
	}
	return container.NewClient(address, identity, options)
}

// azureServiceURL returns the address of a storage account. azureblob.NewServiceURL would refuse a custom domain, because it
// may come from a bucket's URL. Here only the environment can set it.
func azureServiceURL(service *azureblob.ServiceURLOptions) (string, error) {
	protocol, domain := cmp.Or(service.Protocol, "https"), cmp.Or(service.StorageDomain, "blob.core.windows.net")
	if protocol != "https" && protocol != "http" {
		return "", fmt.Errorf("AZURE_STORAGE_PROTOCOL: invalid protocol %q; use https or http", protocol)
	}
	endpoint := service.AccountName + "." + domain
	switch {
	case service.IsLocalEmulator, strings.HasPrefix(domain, "127.0.0.1"), strings.HasPrefix(domain, "localhost"):
		endpoint = domain + "/" + service.AccountName
	case service.IsCDN:
		endpoint = domain
	}
	if service.SASToken != "" {
		endpoint += "?" + service.SASToken
	}
	return protocol + "://" + endpoint, nil
}

// findAzureIdentity returns the service principal or the workload identity of the environment. The SDK's default
// credential chain also tries a managed identity, so the chain is used only if the user has selected which kinds of
// identity it tries.
func findAzureIdentity() (azcore.TokenCredential, error) {
	options := azureOptions()
	if os.Getenv(azureIdentityVariable) != "" {
		return azidentity.NewDefaultAzureCredential(&azidentity.DefaultAzureCredentialOptions{ClientOptions: options})
	}
	if principal, err := azidentity.NewEnvironmentCredential(&azidentity.EnvironmentCredentialOptions{ClientOptions: options}); err == nil {
		return principal, nil
	}
	if workload, err := azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{ClientOptions: options}); err == nil {
		return workload, nil
	}
	return nil, errNoAzureCredentials
}

func azureOptions() azcore.ClientOptions {
	return azcore.ClientOptions{
		Transport: azureTransport{},
		Retry:     policy.RetryOptions{MaxRetries: sdkAttempts - 1, RetryDelay: 100 * time.Millisecond},
	}
}

// azureTransport sends requests without an http.Client, whose errors quote the URL and thus a SAS token.
type azureTransport struct{}

func (azureTransport) Do(r *http.Request) (*http.Response, error) {
	return azureConnections.RoundTrip(r)
}

// azureResponse returns the status and the reason of the response of Azure that caused err, or 0.
func azureResponse(err error) (status int, reason string) {
	if token, ok := errors.AsType[*azidentity.AuthenticationFailedError](err); ok && token.RawResponse != nil {
		words := strings.Fields(strings.ReplaceAll(token.Error(), "--", "")) // The message has several lines and rows of dashes.
		return tokenStatus(token.RawResponse), fmt.Sprintf("get a token: %.600s", strings.Join(words, " "))
	}
	response, ok := errors.AsType[*azcore.ResponseError](err)
	if !ok {
		return 0, ""
	}
	if bloberror.HasCode(err, bloberror.InvalidBlockList) { // A concurrent write of the key has discarded the uploaded blocks.
		return http.StatusConflict, response.ErrorCode
	}
	reason = cmp.Or(response.ErrorCode, http.StatusText(response.StatusCode))
	if response.RawResponse != nil {
		body, _ := runtime.Payload(response.RawResponse) // Without the body, the code must suffice.
		if detail := xmlReason(body); detail != "" {
			reason += ": " + detail
		}
	}
	return response.StatusCode, reason
}
