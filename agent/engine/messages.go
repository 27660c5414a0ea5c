package engine

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/blob"
)

// Messages is the channel from an agent to the tasks of one engine job. A gang may have queued for days, and keeps its
// machines until its job ends, so a replacement task reuses the slot of the lost one instead of queueing again (EN3).
// The messages are objects in the blob store, encrypted with the job's key:
//
//	letters/JOB/TASK/1, then 2 and so on
//
// Each object is created only if it does not exist, which settles the race between the agent, which stops or replaces a
// task, and the slot's runner, which releases the slot.
type Messages struct {
	store  blob.Store
	prefix string
	gcm    cipher.AEAD
}

// The first byte of a message is its type. In a messageReplace, the replacement's order follows.
const (
	messageStop    = 's'
	messageReplace = 'o'
	messageClosed  = 'c'
)

const (
	maxMessageBytes = 16 << 20
	maxMessages     = 100
)

// NewMessageKey returns a random AES-256 key for a job.
func NewMessageKey() []byte {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return key
}

// OpenMessages returns the messages of a job, whose name must be valid in a blob key.
func OpenMessages(store blob.Store, job string, key []byte) (*Messages, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("engine: invalid encryption key for the job's messages: %w", err)
	}
	gcm, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, fmt.Errorf("engine: %w", err)
	}
	return &Messages{store, "letters/" + job + "/", gcm}, nil
}

func (m *Messages) key(taskID string, seq int) string {
	return fmt.Sprintf("%s%s/%d", m.prefix, taskID, seq)
}

// write appends a message for a task. It returns false if the task's slot has been released.
func (m *Messages) write(ctx context.Context, taskID string, message []byte) (bool, error) {
	for seq := 1; seq <= maxMessages; seq++ {
		key := m.key(taskID, seq)
		created, err := m.store.Create(ctx, key, m.gcm.Seal(nil, nil, message, []byte(key)))
		if created || err != nil {
			return created, err
		}
		existing, err := m.read(ctx, taskID, seq)
		if err != nil || existing[0] == messageClosed {
			return false, err
		}
		if bytes.Equal(existing, message) {
			return true, nil // an earlier attempt succeeded, but its response was lost
		}
	}
	return false, fmt.Errorf("engine: task %s reached the limit of %d messages", taskID, maxMessages)
}

func (m *Messages) read(ctx context.Context, taskID string, seq int) ([]byte, error) {
	key := m.key(taskID, seq)
	sealed, err := m.store.Get(ctx, key, maxMessageBytes)
	if err != nil {
		return nil, err
	}
	message, err := m.gcm.Open(nil, nil, sealed, []byte(key))
	if err == nil && len(message) == 0 {
		err = errors.New("the message is empty")
	}
	if err != nil {
		return nil, fmt.Errorf("engine: read a message for task %s: %w", taskID, err)
	}
	return message, nil
}

// Stop requests that a task stop. Its slot is kept for a while.
func (m *Messages) Stop(ctx context.Context, taskID string) error {
	_, err := m.write(ctx, taskID, []byte{messageStop})
	return err
}

// Replace assigns a task's slot to the task with the given order. It returns false if the slot has been released.
func (m *Messages) Replace(ctx context.Context, taskID string, order []byte) (bool, error) {
	return m.write(ctx, taskID, append([]byte{messageReplace}, order...))
}

// Inbox reads the messages for one task. It is not safe for concurrent use.
type Inbox struct {
	messages *Messages
	taskID   string
	next     int
}

// Inbox returns the inbox of a task.
func (m *Messages) Inbox(taskID string) *Inbox { return &Inbox{m, taskID, 1} }

// Poll reads the next message, if any. It returns whether the task must stop, and the order of its replacement if there
// is one.
func (in *Inbox) Poll(ctx context.Context) (stop bool, replacement []byte, err error) {
	message, err := in.messages.read(ctx, in.taskID, in.next)
	switch {
	case errors.Is(err, blob.ErrNotFound):
		return false, nil, nil
	case err != nil:
		return false, nil, err
	case message[0] == messageReplace:
		return true, message[1:], nil
	}
	in.next++
	return true, nil, nil
}

// Close releases the slot. If a replacement has been assigned to it first, Close returns that task's order instead.
func (in *Inbox) Close(ctx context.Context) (replacement []byte, err error) {
	for {
		key := in.messages.key(in.taskID, in.next)
		created, err := in.messages.store.Create(ctx, key, in.messages.gcm.Seal(nil, nil, []byte{messageClosed}, []byte(key)))
		if created || err != nil {
			return nil, err
		}
		if _, replacement, err = in.Poll(ctx); replacement != nil || err != nil {
			return replacement, err
		}
	}
}

// DeleteMessages deletes all messages of a finished job.
func DeleteMessages(ctx context.Context, store blob.Store, job string) error {
	objects, err := store.List(ctx, "letters/"+job+"/")
	for _, object := range objects {
		err = errors.Join(err, store.Delete(ctx, object.Key))
	}
	return err
}
