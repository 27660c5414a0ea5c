package discovery

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAgentsFindTheirGateway(t *testing.T) {
	folder := t.TempDir()
	if place, err := Find(folder); err == nil {
		t.Errorf("found %+v where nobody is", place)
	}
	want := Place{Address: "127.0.0.1:8000", PID: 7, Version: "v1"}
	if err := Tell(folder, want); err != nil {
		t.Fatal(err)
	}
	if got, err := Find(folder); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
}

// A gateway goes on with the program that its agent names, if that can run.
func TestProgramOfAGateway(t *testing.T) {
	folder := t.TempDir()
	program := filepath.Join(folder, "weir")
	check := func(want string) {
		t.Helper()
		if got := Program(folder, "own"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	check("own")
	if err := SetProgram(folder, program); err != nil {
		t.Fatal(err)
	}
	check("own") // It is not there any more.
	if err := os.WriteFile(program, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	check("own")
	if err := os.Chmod(program, 0o700); err != nil {
		t.Fatal(err)
	}
	check(program)
	if err := SetProgram(folder, "weir"); err != nil {
		t.Fatal(err)
	}
	check("own")
}

func TestSocketsInDeepFolders(t *testing.T) {
	folder := filepath.Join(t.TempDir(), strings.Repeat("deep/", 30))
	if err := os.MkdirAll(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	address, release, err := Socket(folder, SocketFile)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	listener, err := net.Listen("unix", address)
	if err != nil {
		t.Skip(err) // Not every system has a way around the limit.
	}
	defer listener.Close()
	if _, err := os.Stat(filepath.Join(folder, SocketFile)); err != nil {
		t.Error(err)
	}
}
