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
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/security/enroll"
)

// What a coordinator keeps in its folder beside the log, if it has founded a cluster by itself or joined one by a token.
const (
	SecretFile = "secret"
	recordFile = "coordinator.json"
	// credentialsFile has the variables that open the blob store, for this machine and for those that join.
	credentialsFile = "storage.json"
	// instructionsFile tells whoever has founded the cluster how to go on.
	instructionsFile = "first-steps"
	// RestoredFile marks a directory that 'weir admin restore' has prepared, until the first steps are written.
	RestoredFile = "restored"
)

// raftPortOffset is how far the port of the log is behind that of the services.
const raftPortOffset = 3

// Record says who a coordinator is.
type Record struct {
	ID          string   `json:"id"`
	Address     string   `json:"address"`
	RaftAddress string   `json:"log_address"`
	Storage     string   `json:"storage"`
	Profile     string   `json:"profile"`
	Join        []string `json:"join,omitempty"`
	// Founding is set until whoever has founded the cluster was told how to go on.
	Founding bool `json:"founding,omitempty"`
	// Restored is set with Founding if the state was restored, and NewSecret if the coordinator generated the secret.
	Restored  bool `json:"restored,omitempty"`
	NewSecret bool `json:"new_secret,omitempty"`
}

// ReadRecord returns what a folder says of its coordinator. Its error wraps fs.ErrNotExist if it says nothing.
func ReadRecord(folder string) (record Record, err error) {
	path := filepath.Join(folder, recordFile)
	content, err := os.ReadFile(path)
	if err != nil {
		return record, err
	}
	if err := json.Unmarshal(content, &record); err != nil {
		return record, fmt.Errorf("%s: cannot parse the coordinator's configuration: %w", path, err)
	}
	return record, nil
}

// Coordinator says where a coordinator shall be, as far as somebody has said so.
type Coordinator struct {
	Host string
	Port int
	// Join is TOKEN@HOST:PORT, or empty for the first one.
	Join string
}

func (p Coordinator) addresses(host string) (services, log string) {
	return net.JoinHostPort(host, strconv.Itoa(p.Port)), net.JoinHostPort(host, strconv.Itoa(p.Port+raftPortOffset))
}

// Configure fills in who this coordinator is: as its folder says, or as the cluster says that it joins, or as the first one of a new cluster.
// founded is true until the first steps were told.
func (p Coordinator) Configure(ctx context.Context, cfg *coordinator.Config) (founded bool, err error) {
	folder := cfg.Directory
	record, err := ReadRecord(folder)
	switch {
	case err == nil:
		if address, log := p.addresses(p.Host); p.Host != "" && (address != record.Address || log != record.RaftAddress) { // it has moved
			record.Address, record.RaftAddress = address, log
		}
		record.Storage = cmp.Or(cfg.Storage, record.Storage)
	case !errors.Is(err, fs.ErrNotExist):
		return false, err
	case p.Join != "":
		record, err = p.joinCluster(ctx, folder)
	case p.Host != "":
		record, err = p.createCluster(ctx, cfg)
	default:
		return false, exitcode.Usagef("this coordinator does not belong to a cluster yet; pass one of:\n  --host ADDRESS --storage URL   create a cluster; other machines reach this one at ADDRESS\n  --join TOKEN@HOST:PORT         join a cluster; get the token with 'weir node token --coordinator'")
	}
	if err != nil {
		return false, err
	}
	record.Profile = cmp.Or(cfg.Profile, record.Profile)
	if err := writeJSON(filepath.Join(folder, recordFile), record); err != nil {
		return false, err
	}
	secret, err := os.ReadFile(filepath.Join(folder, SecretFile))
	if err != nil {
		return false, fmt.Errorf("read the cluster secret: %w", err)
	}
	cfg.Token = strings.TrimSpace(string(secret))
	if cfg.Credentials, err = LoadCredentials(folder); err != nil {
		return false, err
	}
	cfg.ID, cfg.Storage, cfg.Profile, cfg.Join = record.ID, record.Storage, record.Profile, record.Join
	cfg.Peers = []coordinator.Peer{{ID: record.ID, Address: record.Address, RaftAddress: record.RaftAddress}}
	return record.Founding, nil
}

// createCluster makes the secret of a new cluster, if nobody has given one and no backup has laid it there.
func (p Coordinator) createCluster(ctx context.Context, cfg *coordinator.Config) (Record, error) {
	if cfg.Storage == "" {
		return Record{}, exitcode.Usagef("--storage is not set; pass the URL of a blob store that all machines share for checkpoints and models, such as s3://bucket, or file:///srv/weir on a shared file system")
	}
	if host, err := net.Listen("tcp", net.JoinHostPort(p.Host, "0")); err != nil {
		return Record{}, enroll.ExplainListen(err, p.Host)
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
	generated := secret == ""
	if generated {
		random := make([]byte, 32)
		rand.Read(random)
		secret = hex.EncodeToString(random)
	}
	if err := WriteSecret(cfg.Directory, secret); err != nil {
		return Record{}, err
	}
	address, log := p.addresses(p.Host)
	return Record{
		ID: "c1", Address: address, RaftAddress: log, Storage: cfg.Storage, Profile: "local",
		Founding: true, Restored: FileExists(filepath.Join(cfg.Directory, RestoredFile)), NewSecret: generated,
	}, nil
}

// markInstructionsWritten notes that whoever has founded the cluster knows how to go on. The text may be deleted then.
func markInstructionsWritten(folder string) error {
	record, err := ReadRecord(folder)
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(folder, RestoredFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	record.Founding, record.Restored, record.NewSecret = false, false, false
	return writeJSON(filepath.Join(folder, recordFile), record)
}

// joinCluster gets the secret of a cluster that is there.
func (p Coordinator) joinCluster(ctx context.Context, folder string) (Record, error) {
	invitation, err := enroll.ParseInvitation(p.Join)
	if err != nil {
		return Record{}, exitcode.Usagef("--join: %w", err)
	}
	// A token counts once, so that what follows must not fail for want of a folder.
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return Record{}, err
	}
	answer, err := enroll.Coordinator(ctx, enroll.CoordinatorConfig{
		Invitation: invitation, Host: p.Host, Ports: [2]int{p.Port, p.Port + raftPortOffset}, Format: state.Format,
	})
	if err != nil {
		return Record{}, err
	}
	if err := WriteSecret(folder, answer.GetSecret()); err != nil {
		return Record{}, err
	}
	if err := writeJSON(filepath.Join(folder, credentialsFile), answer.GetCredentials()); err != nil {
		return Record{}, err
	}
	address, log := p.addresses(answer.GetHost())
	return Record{
		ID: answer.GetName(), Address: address, RaftAddress: log, Storage: answer.GetStorage(), Profile: answer.GetProfile(), Join: answer.GetCoordinators(),
	}, nil
}

// WriteSecret stores the cluster secret in a coordinator's data directory, which it creates if necessary.
func WriteSecret(folder, secret string) error {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(filepath.Join(folder, SecretFile), []byte(secret+"\n"))
}

func writeJSON(path string, value any) error {
	content, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Replace(path, append(content, '\n'))
}

// credentialVariables open blob stores. Machines that join get them. Those of roles are for one machine and a few hours, and stay where they are.
var credentialVariables = []string{
	"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_DEFAULT_REGION", "AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_KEY",
}

// LoadCredentials returns those of this process, or else those that it had before, which it takes into its environment.
func LoadCredentials(folder string) (map[string]string, error) {
	path := filepath.Join(folder, credentialsFile)
	credentials := make(map[string]string)
	for _, name := range credentialVariables {
		if value := os.Getenv(name); value != "" {
			credentials[name] = value
		}
	}
	if os.Getenv("AWS_SESSION_TOKEN") != "" {
		return nil, nil
	}
	if len(credentials) > 0 {
		return credentials, writeJSON(path, credentials)
	}
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err == nil {
		err = json.Unmarshal(content, &credentials)
	}
	if err != nil {
		return nil, fmt.Errorf("read the blob store credentials from %s: %w", path, err)
	}
	for name, value := range credentials {
		if err := os.Setenv(name, value); err != nil {
			return nil, err
		}
	}
	return credentials, nil
}

// HasRecord reports whether a data directory records the identity of its coordinator.
func HasRecord(dir string) bool { return FileExists(filepath.Join(dir, recordFile)) }

// DevelopmentVariable is set by 'weir dev' for its coordinators; see coordinator.Config.Development.
const DevelopmentVariable = "WEIR_DEVELOPMENT"
