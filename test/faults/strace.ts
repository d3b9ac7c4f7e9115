import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { signalAll } from '../fixtures/processes.js'

/**
 * Selects the system call that strace makes fail: a thread's `nth` call after tracing starts. If `path` is set, only calls on that path are
 * counted.
 */
export interface SyscallFault {
  readonly call: string
  readonly error: string
  readonly nth: number
  readonly path?: string
}

export interface TracedCall {
  readonly pid: number
  readonly call: string
  /** The first path among the arguments of the call, or the path of its file descriptor. */
  readonly path: string | undefined
}

const detachTimeoutMs = 5000
const attachedPattern = /^strace: Process \d+ attached( with \d+ threads)?$/
const noSuchProcessPattern = /^strace: attach: ptrace\(.*\): No such process$/

/** Traces these processes and their children until `end` is called. Resolves when strace has attached to all of them. */
async function attachStrace(pids: readonly number[], args: readonly string[], onLine: (line: string) => void) {
  const tracer = spawn('strace', ['-f', '-y', ...args, ...pids.flatMap(pid => ['-p', String(pid)])], {
    stdio: ['ignore', 'ignore', 'pipe']
  })
  const attached = Promise.withResolvers<undefined>()
  const ended = once(tracer, 'close').then(() => attached.reject(new Error(`strace ended at once: ${last}`)))
  attached.promise.catch(() => undefined)
  let hung = false
  let count = 0
  let rest = ''
  let last = ''
  tracer.stderr.setEncoding('utf8').on('data', (text: string) => {
    const lines = (rest + text).split('\n')
    rest = lines.pop() ?? ''
    for (const line of lines) {
      last = line
      // For each process, strace reports either that it has attached or that the process is gone. Count both cases.
      if (attachedPattern.test(line) || noSuchProcessPattern.test(line)) {
        if (++count === pids.length) attached.resolve(undefined)
      } else onLine(line)
    }
  })
  await attached.promise
  return {
    async end(): Promise<void> {
      tracer.kill('SIGINT')
      const timer = setTimeout(() => {
        hung = true
        tracer.kill('SIGKILL')
      }, detachTimeoutMs)
      await ended
      clearTimeout(timer)
      // Send SIGCHLD again, because strace sometimes drops the signals of a traced process. Node needs that signal to detect that a child has exited.
      signalAll(pids, 'SIGCHLD')
    },
    /** Whether strace hung and had to be killed. A hung strace may have blocked a traced process, so the test must be repeated. */
    get hung() {
      return hung
    }
  }
}

export async function injectSyscallFault(pids: readonly number[], { call, error, nth, path }: SyscallFault) {
  let struck: string | undefined
  let ended: Promise<void> | undefined
  const args = ['-e', `trace=${call}`, '-e', `inject=${call}:error=${error}:when=${nth}`]
  const end = (): Promise<void> => (ended ??= tracer.end())
  const tracer = await attachStrace(pids, path === undefined ? args : [...args, '-P', path], line => {
    if (!line.includes('(INJECTED)')) return
    struck ??= line
    void end()
  })
  return {
    /** Stops tracing. Returns the failed call as strace prints it, or undefined if no process made the call. */
    async end(): Promise<string | undefined> {
      await end()
      return struck
    },
    get hung() {
      return tracer.hung
    }
  }
}

export async function traceSyscalls(pids: readonly number[], calls: readonly string[]) {
  const traced: TracedCall[] = []
  const tracer = await attachStrace(pids, ['-e', `trace=${calls.join(',')}`], line => {
    const match = /^(?:\[pid +(\d+)\] )?(\w+)\((.*)/.exec(line)
    if (match === null) return
    const [, pid, call = '', rest = ''] = match
    const path = /^\d+<(\/[^>]*)>|^[^"]*"(\/[^"]*)"|^.*<(\/[^>]*)>/.exec(rest)
    traced.push({ pid: Number(pid ?? pids[0]), call, path: path?.[1] ?? path?.[2] ?? path?.[3] })
  })
  return {
    async end(): Promise<readonly TracedCall[]> {
      await tracer.end()
      return traced
    }
  }
}
