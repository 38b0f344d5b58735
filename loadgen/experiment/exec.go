package experiment

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/workloads"
	"headroom/workloads/units"
)

const (
	// maxCommandOutput bounds the output of a failed command that is shown.
	maxCommandOutput = 500
	// commandGracePeriod is how long a command has to exit after SIGTERM.
	commandGracePeriod = 5 * time.Second
)

// AddUserFaults is like AddFaults, but for the --fault flag, which also accepts "exec COMMAND @20s".
// The command runs in a shell, so texts must never come from a file.
func (sp *Spec) AddUserFaults(texts []string) error {
	for _, text := range texts {
		if !workloads.IsExecFault(text) {
			continue
		}
		f, err := parseExec(text, sp.Duration)
		if err != nil {
			return err
		}
		sp.Faults = append(sp.Faults, f)
	}
	return sp.AddFaults(slices.DeleteFunc(slices.Clone(texts), workloads.IsExecFault))
}

// parseExec reads "exec COMMAND @TIME". The command may contain an @ itself.
func parseExec(text string, duration time.Duration) (testbed.Fault, error) {
	wrong := errors.New("--fault exec: want exec COMMAND @TIME, such as 'exec docker kill redis1 @20s'")
	text, err := resolvePercentTime(strings.TrimSpace(text), duration)
	at := strings.LastIndexByte(text, '@')
	if err != nil || at < 0 {
		return testbed.Fault{}, wrong
	}
	f := testbed.Fault{Action: testbed.Exec, Command: strings.TrimSpace(text[len(testbed.Exec):at])}
	if f.At, err = units.ParseDuration(text[at+1:]); err != nil || f.At < 0 || f.Command == "" {
		return f, wrong
	}
	if f.At >= duration {
		return f, fmt.Errorf("--fault exec @%v: the measured phase ends after %v", f.At, duration)
	}
	return f, nil
}

// execFault is the running shell command of an "exec" fault.
type execFault struct {
	number int // position among the exec faults, starting at 1
	cmd    *exec.Cmd
	output *os.File   // not a pipe: a server that the command starts may outlive the run
	done   chan error // receives the result of Wait; has capacity 1
}

// startCommand starts an exec fault and does not wait for it, so later faults stay on time.
func (t *Trial) startCommand(f testbed.Fault) {
	c := &execFault{number: len(t.runningCommands) + 1, cmd: exec.Command("/bin/sh", "-c", f.Command), done: make(chan error, 1)}
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	at := t.Driver.Clock().Now()

	var err error
	if c.output, err = os.CreateTemp("", "headroom-fault"); err == nil {
		_ = os.Remove(c.output.Name()) // the open file stays usable
		c.cmd.Stdout, c.cmd.Stderr = c.output, c.output
		if err = c.cmd.Start(); err != nil {
			c.output.Close()
		}
	}
	if err != nil {
		t.recordCommandFailure(c, err.Error())
		return
	}

	took := new(time.Duration)
	go func() {
		err := c.cmd.Wait()
		*took = t.Driver.Clock().Now() - at
		c.done <- err
	}()
	t.runningCommands = append(t.runningCommands, c)
	name := fmt.Sprint("command", c.number) // the text may hold a password
	t.recorder.recordMarker(t.Driver.Clock().ToWall(at), result.EventFault, name, result.EventCode(f.Action))
	t.observer.Logf("started command %d", c.number)
	t.faults = append(t.faults, injectedFault{fault: f, nodes: []string{name}, at: at, took: took, watcherIndex: -1})
}

// awaitCommands waits for the commands of the exec faults to exit, because a command may still have to undo its fault.
// It terminates the commands that are still running after Spec.Settle, or when ctx ends.
func (t *Trial) awaitCommands(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, max(t.Spec.Settle, commandGracePeriod))
	defer cancel()
	for _, c := range t.runningCommands {
		if len(c.done) == 0 {
			t.observer.Statusf("waiting for command %d", c.number)
		}
		if err := c.wait(ctx); err != nil {
			t.recordCommandFailure(c, err.Error())
			// The output may repeat a password of the command, so it is shown and never saved.
			if output := c.outputTail(); output != "" {
				t.observer.Logf("output of command %d: %s", c.number, t.Spec.Target.HideSecrets(output))
			}
		}
		c.output.Close()
	}
	t.runningCommands = nil
}

func (f *execFault) wait(ctx context.Context) error {
	// A command that has exited keeps its result, even if ctx has ended too.
	if len(f.done) > 0 {
		return <-f.done
	}
	select {
	case err := <-f.done:
		return err
	case <-ctx.Done():
	}

	// A negative process ID sends the signal to the whole process group.
	group := -f.cmd.Process.Pid
	_ = syscall.Kill(group, syscall.SIGTERM) // it may have exited meanwhile
	kill := time.AfterFunc(commandGracePeriod, func() { _ = syscall.Kill(group, syscall.SIGKILL) })
	defer kill.Stop()
	<-f.done
	return errors.New("it was still running after the run and was terminated")
}

// outputTail returns the end of the command's output as one line.
func (f *execFault) outputTail() string {
	size, _ := f.output.Seek(0, io.SeekEnd)
	text, _ := io.ReadAll(io.NewSectionReader(f.output, max(0, size-maxCommandOutput), maxCommandOutput))
	printable := strings.Map(func(r rune) rune { return max(r, ' ') }, string(text)) // control characters become spaces
	return strings.Join(strings.Fields(printable), " ")
}

func (t *Trial) recordCommandFailure(c *execFault, why string) {
	t.faultVerdicts = append(t.faultVerdicts, result.RuleFault.Verdictf(result.Fail,
		"exec command%d failed: %s", c.number, why))
}
