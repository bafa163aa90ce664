package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

const (
	// findProcess precedes a directory in the advice on how to find the processes that use it.
	findProcess = "Resource Monitor, under Associated Handles, by searching for "
	// scriptExample shows how a script gets a file's path.
	scriptExample = `import.bat "{}"`
	// resultExample shows how a script also gets the path for its result.
	resultExample = `convert.bat "{}" "{result}.pdf"`
)

var (
	// tempVariables lists the variables that name the directory for temporary files.
	tempVariables = []string{"TMPDIR", "TMP", "TEMP"}
	// jobs maps the Group.Variable of each attempt to the handle of its job object.
	jobs          sync.Map
	resumeProcess = windows.NewLazySystemDLL("ntdll.dll").NewProc("NtResumeProcess") // os/exec closes the handle that ResumeThread needs
)

// joinOwnJob puts this process into a job object whose only handle closes when the process ends, however it ends.
// Windows then kills all descendants, because each is in the job from its creation.
var joinOwnJob = sync.OnceValue(func() error {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return err
	}
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
	if _, err := windows.SetInformationJobObject(job, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits))); err != nil {
		return err
	}
	return windows.AssignProcessToJobObject(job, windows.CurrentProcess())
})

// checkSystem rejects what is unsafe on Windows.
func (l Line) checkSystem() error { return l.checkOnWindows() }

// prepare makes a command start suspended and in its own process group, so that Ctrl-C does not reach it. It builds the
// command line itself if cmd.exe will parse it.
func prepare(cmd *exec.Cmd, l Line, p Paths) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP | windows.CREATE_SUSPENDED}
	program, err := findProgram(l.Words[0])
	var words []string
	switch {
	case err != nil:
		cmd.Err = err
		return nil
	case isBatchFile(program):
		words = slices.Concat([]string{program}, l.Words[1:])
	case isCmd(program) && slices.ContainsFunc(l.Words, l.hasName):
		words = wordsOfCmd(l.Words)
	default:
		cmd.Path = program // a second search could find a batch file
		return nil
	}
	system, err := windows.GetSystemDirectory()
	if err != nil {
		return err
	}
	cmd.Path = filepath.Join(system, "cmd.exe")
	cmd.SysProcAttr.CmdLine, err = l.cmdLine(words, p, readBatchFiles(words))
	return err
}

// findProgram returns the absolute path of a program. PATHEXT can turn a bare name into a batch file.
func findProgram(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err != nil {
		return "", err
	}
	return filepath.Abs(path)
}

// readBatchFiles returns the content of the batch files among the words.
func readBatchFiles(words []string) (scripts string) {
	for _, word := range words {
		if path, _ := exec.LookPath(word); isBatchFile(path) { // unlike Go, cmd.exe accepts a result in the current directory
			text, _ := os.ReadFile(path) // cmd.exe cannot read it either
			scripts += string(text) + "\n"
		}
	}
	return scripts
}

// startGroup starts a command in a job object of its own. The command runs only after it has joined the job, so no
// child can escape. cmd.Process is nil after an error.
func startGroup(cmd *exec.Cmd, attemptVar string) error {
	if err := joinOwnJob(); err != nil {
		return fmt.Errorf("join a job object: %w", err)
	}
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return fmt.Errorf("create a job object: %w", err)
	}
	jobs.Store(attemptVar, job)
	cmd.Cancel = func() error { return errors.Join(cmd.Process.Kill(), windows.TerminateJobObject(job, 1)) }
	if err := cmd.Start(); err != nil {
		return err
	}
	handleErr := cmd.Process.WithHandle(func(process uintptr) { err = resumeIn(job, windows.Handle(process)) })
	if err = errors.Join(handleErr, err); err != nil {
		// it has never run
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		cmd.Process = nil
	}
	return err
}

func resumeIn(job, process windows.Handle) error {
	if err := windows.AssignProcessToJobObject(job, process); err != nil {
		return fmt.Errorf("put the command into a job object: %w", err)
	}
	if status, _, _ := resumeProcess.Call(uintptr(process)); status != 0 {
		return fmt.Errorf("resume the command: %w", windows.NTStatus(status))
	}
	return nil
}

// killGroup kills the processes of an attempt.
func killGroup(_ *os.Process, attemptVar string) { killAttempt(attemptVar) }

// killAttempt kills the processes of an attempt, and reports whether any is left. The processes of an earlier
// runner have ended with it.
func killAttempt(attemptVar string) (found bool) {
	job, ok := jobs.Load(attemptVar)
	if !ok {
		return false
	}
	_ = windows.TerminateJobObject(job.(windows.Handle), 1) // the count shows a failure
	// JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
	var counts struct {
		_                  [4]int64
		_, _, processes, _ uint32
	}
	err := windows.QueryInformationJobObject(job.(windows.Handle), windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&counts)), uint32(unsafe.Sizeof(counts)), nil)
	return err != nil || counts.processes > 0
}

// releaseGroup closes the job object of a finished attempt.
func releaseGroup(attemptVar string) {
	if job, ok := jobs.LoadAndDelete(attemptVar); ok {
		_ = windows.CloseHandle(job.(windows.Handle))
	}
}

// lockWork returns no lock, because the job object knows all processes.
func lockWork(string) (*os.File, error) { return nil, nil }

// ReapLoop returns at once, because Windows has no zombie processes.
func (*Processes) ReapLoop(context.Context) {}
