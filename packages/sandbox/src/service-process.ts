// A sandbox consists of these processes:
//
//   peer ─┬─ bubblewrap ── process 1 of the sandbox ── the command ── …
//         └─ keeper
//
// If the command has an image, crun or a second bubblewrap runs between process 1 and the command. A container has its own PID namespace,
// in which the command is process 1.
//
// The kernel ends all processes of a sandbox together with its process 1. The peer kills process 1 after the command has exited. If the
// peer dies first, the keeper kills process 1. The peer and the keeper are outside the sandbox, so the service cannot prevent the kill.

import { spawn, type ChildProcess } from 'node:child_process'
import { constants } from 'node:os'
import type { Readable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { maskInheritedFileDescriptors } from './confinement/file-descriptors.js'
import { systemPath } from './executables.js'
import type { ProcessExit } from './process-exit.js'
import { findProcessEntry, listChildPids, readProc, type ProcessEntry } from './process-table.js'

type ExitStatus = Pick<ProcessExit, 'code' | 'signal'>

/** A process that runs code of the authors, in a sandbox or without one. */
export interface ServiceProcess {
  /** The peer's direct child process, which has the command's pipes. It is the leader of its own session. */
  readonly child: ChildProcess
  /** The process id of bubblewrap, if there is a sandbox. */
  readonly wrapper?: number | undefined
  /** If set, stopping the command sends this signal only to the command's own process, and not to its children. */
  readonly stopSignal?: NodeJS.Signals | undefined
  /** Resolves when the command itself has ended. */
  readonly ended: Promise<ExitStatus>
  /** Resolves when `kill` has finished, and no process of the sandbox is left. */
  readonly emptied?: Promise<void>
  /**
   * Whether the sandbox is already shutting down by itself. If so, the caller need not wait for the command's processes, and `kill` only
   * waits until the kernel has removed the sandbox.
   */
  isEnding?(): boolean
  /**
   * Returns the command's process id as the peer sees it. The id is reliable only after the command has sent a message. Before that, the
   * result may be the id of bubblewrap.
   */
  pid(): number
  /** Returns the process id of crun, while the command runs as a container. */
  runtimePid?(): number | undefined
  /** Kills the command and the rest of its sandbox, and waits until the sandbox is empty. Never rejects. */
  kill(): Promise<void>
  /** Returns advice for the operator if this output shows a failure on a path outside the sandbox. */
  hintFor(output: string): string | undefined
}

/** Wraps a child process that runs without a sandbox as a `ServiceProcess`. */
export function trackUnsandboxedProcess(child: ChildProcess): ServiceProcess {
  return {
    child,
    ended: waitForExit(child),
    pid: () => child.pid ?? 0,
    kill: () => Promise.resolve(void child.kill('SIGKILL')),
    hintFor: () => undefined
  }
}

/**
 * Wraps a bubblewrap process and its keeper as a `ServiceProcess`.
 * @param status the stream of status reports from bubblewrap's `--json-status-fd`
 * @param stopSignal set only if the command runs in an image
 */
export function trackSandboxedProcess(
  child: ChildProcess,
  keeper: ChildProcess,
  status: Readable,
  stopSignal?: NodeJS.Signals,
  isContainer = false
): Omit<ServiceProcess, 'hintFor'> {
  let first: Pick<ProcessEntry, 'pid'> & Partial<ProcessEntry> = { pid: 0 }
  const reported = new Promise(resolve => {
    status.on('error', resolve).once('close', resolve)
    status.once('data', (report: Buffer) => {
      const pid = Number(/"child-pid": (\d+)/.exec(report.toString())?.[1] ?? 0)
      first = ignoreErrors(() => findProcessEntry(pid) ?? { pid: 0 }) ?? { pid }
      resolve(undefined)
    })
    // Stop waiting for the status report if bubblewrap exits. A sandbox that is killed before its first report has not started its command.
    child.once('exit', () => setImmediate(resolve))
  })
  const isAlive = (): boolean =>
    ignoreErrors(() => {
      const found = findProcessEntry(first.pid)
      return found !== undefined && found.startTicks === (first.startTicks ?? found.startTicks)
    }) ?? true
  // Identify the command by its process id inside its own PID namespace. Each namespace numbers its processes from 1, so that id is predictable.
  const isCommand = (pid: number): boolean =>
    Number(/^NSpid:.*\t(\d+)$/m.exec(readProc(`${pid}/status`))?.[1]) ===
    (isContainer ? 1 : stopSignal === undefined ? 2 : 3)
  const command = (): number | undefined =>
    ignoreErrors(() =>
      listChildPids(first.pid)
        .flatMap(pid => [pid, ...listChildPids(pid)])
        .find(isCommand)
    )
  let onEmptied = (): void => undefined
  return {
    child,
    wrapper: child.pid,
    stopSignal,
    emptied: new Promise(resolve => (onEmptied = resolve)),
    // PID 1 of the sandbox exits last, after all other processes. An empty command line in /proc shows that PID 1 is already exiting.
    isEnding: () => first.pid > 0 && ignoreErrors(() => readProc(`${first.pid}/cmdline`)) === '',
    pid: () => command() ?? child.pid ?? 0,
    runtimePid: () =>
      isContainer && isAlive() && command() ? ignoreErrors(() => listChildPids(first.pid)[0]) : undefined,
    ended: waitForExit(child)
      .then(decodeSignalExitCode)
      .then(async ending => {
        // A service manager such as systemd may send its stop signal to all processes. Bubblewrap then exits immediately, but the command
        // may still be serving calls or saving its data. So wait until the command has exited too.
        const pid = ending.signal === 'SIGTERM' || ending.signal === 'SIGINT' ? command() : undefined
        if (pid !== undefined) while (command() === pid) await delay(50)
        return ending
      }),
    async kill() {
      await reported
      for (let pollMs = 1; first.pid > 0 && isAlive(); pollMs = Math.min(pollMs + 1, 100)) {
        if (ignoreErrors(() => process.kill(first.pid, 'SIGKILL')) === undefined) break
        await delay(pollMs)
      }
      // Resume bubblewrap, in case the service has suspended it. The service can do that, because both are in the same process group.
      child.kill('SIGCONT')
      keeper.stdin?.destroy()
      if (first.pid > 0) keeper.kill('SIGKILL')
      onEmptied()
    }
  }
}

// The shell script of the keeper.
//
// The script keeps the sandbox's PID namespace open, so that it can identify the sandbox's processes even if their ids are reused. A
// process can hide which namespace it is in. So before the final SIGKILL, the script identifies the sandbox's PID 1 by its /proc folder,
// which the script also keeps open.
//
// In a container, crun forwards the stop signal only to the container's PID 1, which may ignore it. So the script sends SIGTERM to the
// children of that process after half of the grace period.
const keeperScript = `
trap '' HUP INT TERM
while read -r name first <&3 || exit; [ "$name" != '"child-pid":' ]; do :; done
first=\${first%,}
command exec 5< "/proc/$first"
command exec 4< "/proc/$first/ns/pid"
tenths=$1
while read -r line; do tenths=$line; done
inside() { [ "/proc/$1/ns/pid" -ef /proc/self/fd/4 ]; }
inside "$first" && [ "$tenths" -gt 0 ] && cd /proc &&
  for pid in [0-9]*; do inside "$pid" && kill -s "$2" "$pid" && kill -CONT "$pid"; done
below() { for pid in $(cat "/proc/$1/task/$1/children"); do inside "$1" || kill "$pid"; below "$pid"; done; }
half=$((tenths / 2))
while [ "$tenths" -gt 0 ] && inside "$first" && [ -e "/proc/$first/exe" ]; do
  sleep 0.1; tenths=$((tenths - 1))
  [ "$tenths" != "$half" ] || below "$first"
done
[ -e /proc/self/fd/5/stat ] && kill -KILL "$first"`

/**
 * Starts the keeper, a process that stops the sandbox if the peer dies. The keeper reads the output of bubblewrap's `--info-fd` from file
 * descriptor 3. When the keeper's stdin closes, the keeper sends `signal` to all processes of the sandbox, and kills them after `stopMs`.
 */
export function startSandboxKeeper(stopMs: number, signal: NodeJS.Signals = 'SIGTERM'): ChildProcess {
  return assertSpawned(
    spawn('/bin/sh', ['-c', keeperScript, 'instar-keeper', `${Math.ceil(stopMs / 100)}`, signal.slice(3)], {
      cwd: '/',
      env: { PATH: systemPath() },
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore', 'pipe', ...maskInheritedFileDescriptors(4)]
    })
  )
}

/** Changes how long a running keeper waits between the stop signal and SIGKILL. */
export function setSandboxKeeperGraceMs({ stdin }: ChildProcess, stopMs: number): void {
  // Ignore write errors. The write fails only if the keeper process was killed.
  stdin?.on('error', () => undefined).write(`${Math.ceil(stopMs / 100)}\n`)
}

/** Throws if `spawn` has created no process. Node itself reports that only later, with an event. */
export function assertSpawned(child: ChildProcess): ChildProcess {
  // Ignore later errors, which come from failed signals or messages. The exit of the process is reported anyway.
  child.on('error', () => undefined)
  if (child.pid !== undefined) return child
  // If too many files are open, the child has no `stdio`, although Node's types say otherwise.
  if ((child.stdio as unknown) === undefined) throw new Error('too many files are open')
  throw new Error(`${child.spawnfile} cannot be run, or the machine allows no further process`)
}

function waitForExit(child: ChildProcess): Promise<ExitStatus> {
  return new Promise(resolve => child.once('exit', (code, signal) => resolve({ code, signal })))
}

/** Converts an exit code of 128 plus a signal's number back to that signal. Like a shell, bubblewrap reports a killed command in this way. */
function decodeSignalExitCode(status: ExitStatus): ExitStatus {
  const [name] = Object.entries(constants.signals).find(([, number]) => 128 + number === status.code) ?? []
  return name === undefined ? status : { code: null, signal: name as NodeJS.Signals }
}

function ignoreErrors<T>(work: () => T): T | undefined {
  try {
    return work()
  } catch {
    // The process has just ended, or /proc cannot be read because too many files are open.
    return undefined
  }
}
