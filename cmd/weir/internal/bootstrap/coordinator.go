// Package bootstrap establishes the identity of a coordinator or an agent before it starts.
//
// A coordinator creates a cluster, joins one with a token, or reads its earlier identity from its data directory. An
// agent joins with a token or uses the cluster secret. Start with Coordinator.Configure and Agent.Configure. The join
// protocol is in package enroll, which cannot hold this code because packages coordinator and agent import it.
package bootstrap

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/state"
)

// Files in the data directory of a coordinator that created a cluster or joined one with a token.
const (
	SecretFile = "secret"
	recordFile = "coordinator.json"
	// credentialsFile holds the blob store credentials, for this machine and for machines that join.
	credentialsFile = "storage.json"
	// instructionsFile holds the setup instructions of a new or restored cluster.
	instructionsFile = "first-steps"
	// RestoredFile marks a directory that 'weir admin restore' has prepared, until the setup instructions are written.
	RestoredFile = "restored"
	// RehearsalFile marks the directory of a rehearsal, which must not get the secret of its original.
	RehearsalFile = "rehearsal"
)

// raftPortOffset is the distance from the API port to the Raft port.
const raftPortOffset = 3

// Record is a coordinator's persisted identity.
type Record struct {
	ID          string   `json:"id"`
	Address     string   `json:"address"`
	RaftAddress string   `json:"log_address"`
	Storage     string   `json:"storage"`
	Profile     string   `json:"profile"`
	Join        []string `json:"join,omitempty"`
	// Founding is set from the creation of the cluster until its setup instructions are written.
	Founding bool `json:"founding,omitempty"`
	// Restored is set with Founding if the state was restored, and NewSecret if the coordinator generated the secret.
	Restored  bool `json:"restored,omitempty"`
	NewSecret bool `json:"new_secret,omitempty"`
}

// ReadRecord reads the Record in a data directory. The error wraps fs.ErrNotExist if there is none.
func ReadRecord(dir string) (record Record, err error) {
	path := filepath.Join(dir, recordFile)
	content, err := os.ReadFile(path)
	if err != nil {
		return record, err
	}
	if err := json.Unmarshal(content, &record); err != nil {
		return record, fmt.Errorf("%s: cannot parse the coordinator's configuration: %w; %s", path, err, restoreAdvice)
	}
	return record, nil
}

const restoreAdvice = "restore the file from a backup, or remove this coordinator and re-add it with an empty data directory"

// Coordinator holds the flags that determine a coordinator's address and cluster. Host and Join may be empty.
type Coordinator struct {
	Host string
	Port int
	// Join is TOKEN@HOST:PORT, or empty for the first coordinator. After the first start, only its addresses are used.
	Join string
}

func (c Coordinator) addresses(host string) (apiAddress, raftAddress string) {
	return net.JoinHostPort(host, strconv.Itoa(c.Port)), net.JoinHostPort(host, strconv.Itoa(c.Port+raftPortOffset))
}

// Configure completes cfg with the coordinator's identity. It reads the identity from the data directory, or else joins
// a cluster, or else creates one. needsInstructions is true until WriteInstructions has succeeded for a new cluster.
func (c Coordinator) Configure(ctx context.Context, cfg *coordinator.Config) (needsInstructions bool, err error) {
	dir := cfg.Directory
	for _, name := range []string{recordFile, SecretFile, credentialsFile} {
		if err := checksum.CheckSeal(filepath.Join(dir, name)); err != nil {
			return false, fmt.Errorf("%w; %s", err, restoreAdvice)
		}
	}
	record, err := ReadRecord(dir)
	switch {
	case err == nil:
		if c.Host != "" { // The address may have changed.
			record.Address, record.RaftAddress = c.addresses(c.Host)
		}
		record.Storage = cmp.Or(cfg.Storage, record.Storage)
	case !errors.Is(err, fs.ErrNotExist):
		return false, err
	case c.Join != "":
		record, err = c.joinCluster(ctx, dir)
	case c.Host != "":
		record, err = c.createCluster(ctx, cfg)
	default:
		return false, exitcode.Usagef("this coordinator does not belong to a cluster yet; pass one of:\n" +
			"  --host ADDRESS --storage URL   create a cluster; other machines reach this one at ADDRESS\n" +
			"  --join TOKEN@HOST:PORT         join a cluster; get the token with 'weir node token --coordinator'\n" +
			"If it has lost its " + recordFile + ", " + restoreAdvice + ".")
	}
	if err != nil {
		return false, err
	}
	record.Profile = cmp.Or(cfg.Profile, record.Profile)
	record.Restored = record.Restored || (record.Founding && cfg.Bootstrap == "restore")
	if err := writeJSON(filepath.Join(dir, recordFile), record); err != nil {
		return false, err
	}
	secret, err := os.ReadFile(filepath.Join(dir, SecretFile))
	if err != nil {
		return false, fmt.Errorf("read the cluster secret: %w; %s", err, restoreAdvice)
	}
	cfg.Token = strings.TrimSpace(string(secret))
	if cfg.Credentials, err = LoadCredentials(dir); err != nil {
		return false, err
	}
	cfg.ID = record.ID
	cfg.Storage = record.Storage
	cfg.Profile = record.Profile
	cfg.Join = record.Join
	if !record.Founding { // With addresses to join, a founder would not create its cluster.
		given := addressesIn(c.Join)
		cfg.Join = append(given, record.Join...)
		cfg.RaftSeeds = raftAddressesOf(given)
	}
	cfg.Peers = []coordinator.Peer{{ID: record.ID, Address: record.Address, RaftAddress: record.RaftAddress}}
	return record.Founding, nil
}

// createCluster initializes the data directory of a new cluster. It generates a secret unless WEIR_TOKEN or a restored
// backup provides one.
func (c Coordinator) createCluster(ctx context.Context, cfg *coordinator.Config) (Record, error) {
	if cfg.Storage == "" {
		return Record{}, exitcode.Usagef("--storage is not set; " +
			"pass the URL of a blob store that all machines share for checkpoints and models, such as s3://bucket, or file:///srv/weir on a shared file system")
	}
	if host, err := net.Listen("tcp", net.JoinHostPort(c.Host, "0")); err != nil {
		return Record{}, enroll.ExplainListen(err, c.Host)
	} else if err := host.Close(); err != nil {
		return Record{}, err
	}
	if err := CheckStorage(ctx, cfg.Storage); err != nil {
		return Record{}, fmt.Errorf("blob store %s cannot be used: %w", cfg.Storage, err)
	}
	restored, err := os.ReadFile(filepath.Join(cfg.Directory, SecretFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Record{}, err
	}
	secret := cmp.Or(os.Getenv("WEIR_TOKEN"), strings.TrimSpace(string(restored)))
	generated := secret == "" || FileExists(filepath.Join(cfg.Directory, RehearsalFile))
	if generated {
		random := make([]byte, 32)
		rand.Read(random)
		secret = hex.EncodeToString(random)
	}
	if err := WriteSecret(cfg.Directory, secret); err != nil {
		return Record{}, err
	}
	address, raftAddress := c.addresses(c.Host)
	return Record{
		ID: "c1", Address: address, RaftAddress: raftAddress, Storage: cfg.Storage, Profile: "local",
		Founding: true, Restored: FileExists(filepath.Join(cfg.Directory, RestoredFile)), NewSecret: generated,
	}, nil
}

// markInstructionsWritten records that the setup instructions exist, so that deleting them does not create another
// admin token.
func markInstructionsWritten(dir string) error {
	record, err := ReadRecord(dir)
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(dir, RestoredFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	record.Founding = false
	record.Restored = false
	record.NewSecret = false
	return writeJSON(filepath.Join(dir, recordFile), record)
}

// joinCluster redeems the join token, and stores the cluster secret and the blob store credentials.
func (c Coordinator) joinCluster(ctx context.Context, dir string) (Record, error) {
	invitation, err := enroll.ParseInvitation(c.Join)
	if err != nil {
		return Record{}, exitcode.Usagef("--join: %w", err)
	}
	// The token is single-use, so create the directory before redeeming it.
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Record{}, err
	}
	response, err := enroll.Coordinator(ctx, enroll.CoordinatorConfig{
		Invitation: invitation, Host: c.Host, Ports: [2]int{c.Port, c.Port + raftPortOffset}, Format: state.Format,
	})
	if err != nil {
		return Record{}, err
	}
	if err := WriteSecret(dir, response.GetSecret()); err != nil {
		return Record{}, err
	}
	if rotation := response.GetRotation(); len(rotation) > 0 {
		if err := atomicfile.Replace(filepath.Join(dir, coordinator.RotationFile), rotation); err != nil {
			return Record{}, err
		}
	}
	if err := writeJSON(filepath.Join(dir, credentialsFile), response.GetCredentials()); err != nil {
		return Record{}, err
	}
	address, raftAddress := c.addresses(response.GetHost())
	return Record{
		ID: response.GetName(), Address: address, RaftAddress: raftAddress, Storage: response.GetStorage(),
		Profile: response.GetProfile(), Join: response.GetCoordinators(),
	}, nil
}

// WriteSecret stores the cluster secret in a coordinator's data directory, which it creates if necessary.
func WriteSecret(dir, secret string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(filepath.Join(dir, SecretFile), []byte(secret+"\n"))
}

func writeJSON(path string, value any) error {
	content, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Replace(path, append(content, '\n'))
}

// LoadCredentials returns the bucket credentials to pass to joining machines. Credentials found in the environment are
// saved in dir. For the other clouds, previously saved credentials are loaded into the environment.
func LoadCredentials(dir string) (map[string]string, error) {
	path := filepath.Join(dir, credentialsFile)
	var saved map[string]string
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &saved)
	}
	passed, toSave := bucket.Distributed(os.Getenv, saved)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && len(toSave) == 0 { // New credentials replace a damaged file.
		return nil, fmt.Errorf("read the blob store credentials from %s: %w", path, err)
	}
	if !maps.Equal(saved, toSave) {
		if err := writeJSON(path, toSave); err != nil {
			return nil, err
		}
	}
	return passed, bucket.Adopt(passed)
}

// HasRecord reports whether a data directory records the identity of its coordinator.
func HasRecord(dir string) bool { return FileExists(filepath.Join(dir, recordFile)) }

// DevelopmentVariable is set by 'weir dev' for its coordinators; see coordinator.Config.Development.
const DevelopmentVariable = "WEIR_DEVELOPMENT"

// DefaultStorage returns the URL of the store below parent, an absolute path, for the coordinator whose data directory
// is coordinatorDirectory. If an earlier release misplaced that store, it stays in use where it is, with a warning:
// the directory may hold other files, or the store of a second cluster, so it cannot be moved automatically.
func DefaultStorage(parent, coordinatorDirectory string) (url, warning string) {
	intended := filepath.Join(parent, "storage")
	actual, ok := blob.UnescapedDirectory(intended)
	if !ok || blob.IsStore(intended) || !blob.IsStore(actual) || !HasRaftLog(coordinatorDirectory) {
		return blob.DirectoryURL(intended), ""
	}
	return blob.DirectoryURL(actual), fmt.Sprintf("blob store: an earlier release created it in %s instead of %s, and it is still used there; "+
		"to move it, stop the cluster and copy the first directory to the second", actual, intended)
}

// HasRaftLog reports whether a coordinator of any release has run in a directory.
func HasRaftLog(dir string) bool { return FileExists(filepath.Join(dir, "log.db")) }

// CheckStorageURL rejects a storage URL with '#', which cuts off the rest of the path. Existing clusters have their data
// at the shortened path, so they only log the error.
func CheckStorageURL(url string) error {
	if base, _, hasFragment := strings.Cut(url, "#"); hasFragment {
		return exitcode.Usagef("--storage %s: '#' starts a URL fragment, so the URL would be truncated to %s; escape '#' as %%23", url, base)
	}
	return nil
}

// CheckStorage verifies that the blob store at url can be opened and used.
func CheckStorage(ctx context.Context, url string) error {
	store, err := bucket.Open(ctx, url)
	if err != nil {
		return err
	}
	return errors.Join(blob.Check(ctx, store), store.Close())
}

// FileExists reports whether path names an accessible file or directory.
func FileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
