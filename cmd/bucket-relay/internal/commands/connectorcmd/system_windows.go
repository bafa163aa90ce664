package connectorcmd

import "errors"

// These commands and flags are not supported on Windows.
var (
	errNoFetch   = errors.New("fetch is not supported on Windows: run it on a Linux node, and let that node send the files to this site")
	errNoUpload  = errors.New("each --to is not supported on Windows: send the files to a Linux node, and run it there")
	errNoWork    = errors.New("work is not supported on Windows, where an inbox cannot be a worker: run it in WSL 2 or in a Linux container")
	errNoService = errors.New("each --start is not supported on Windows\n" + taskHelp)
)

const taskHelp = `To run each at boot, put its command line into a batch file. Then create a task
for that file in Task Scheduler, as administrator:
  schtasks /Create /TN bucket-relay-each /SC ONSTART /RU SYSTEM /TR C:\ProgramData\bucket-relay\each.bat
In the task's settings, turn off the time limit of three days. Let only
administrators change that file and the command's own files.`

const systemHelp = `On Windows, --to, --ordered and --start are not supported, and RELAY_SENDER can
be empty. A batch file must quote the name, as "%~1" or "%RELAY_NAME%", or cmd
runs a part of it. A PowerShell script needs -File, and must set
$ErrorActionPreference = 'Stop', or it succeeds after an error and its file is
removed. A timeout or a stop kills all processes of the command without a signal.

` + taskHelp
