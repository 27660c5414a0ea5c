package process

import (
	"bufio"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// Programs from the fork server are charged only to the task whose process group they are in.
func TestForkedProgramsAreChargedToTheirTask(t *testing.T) {
	command := exec.Command("sh", "-c", "i=0; while [ $i -lt 100000 ]; do i=$((i+1)); done; echo done; read end")
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	mine, others := make(forkedPrograms), make(forkedPrograms)
	mine.sample(os.Getpid(), command.Process.Pid)
	others.sample(os.Getpid(), command.Process.Pid+1)
	if mine.cpuSeconds() <= 0 || others.cpuSeconds() != 0 {
		t.Errorf("charged %g s to its task and %g s to another", mine.cpuSeconds(), others.cpuSeconds())
	}
	if err := input.Close(); err != nil {
		t.Fatal(err)
	}
	_ = command.Wait() // the shell's read fails at EOF
	if cpuTime := command.ProcessState.UserTime() + command.ProcessState.SystemTime(); mine.cpuSeconds() > cpuTime.Seconds()+0.02 {
		t.Errorf("charged %g s, but the program used %s", mine.cpuSeconds(), cpuTime)
	}
}
