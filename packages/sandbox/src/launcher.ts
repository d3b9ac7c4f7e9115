import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { InstarError, messageOf, omitUndefined } from '@instar/formats'
import type { Logger } from 'pino'
import { HostOutput } from './host-output.js'
import { Cgroups } from './cgroups.js'
import { RunningCommandRegistry } from './command-record.js'
import { systemPath } from './executables.js'
import type { CgroupController, ProgramLimits } from './limits.js'
import type { NamespacesInit } from './holder-arguments.js'
import { SharedNamespaces } from './namespaces.js'
import { detectPrivilegeRestriction, type PrivilegeRestriction } from './privileges.js'
import type { ProcessExit } from './process-exit.js'
import { findInodesOpenForWriting, findProcessEntry, hasProcFileSystem, listDescendantPids } from './process-table.js'
import { commandIdVariable, ProcessTree } from './process-tree.js'
import { RunningCommand } from './running-command.js'
import { needsRehearsalNamespaces } from './sandbox-arguments.js'
import { computeSandboxFingerprint, prepareServiceProcess, startServiceProcess } from './sandbox.js'
import type { SandboxConfig, ServiceCommand } from './service-command.js'
import type { ServiceProcess } from './service-process.js'

/** Whether the kernel enforces a restriction, and if it does not, why. */
interface Enforcement {
  readonly enforced: boolean
  readonly reason?: string | undefined
}

/**
 * The resource limits and privilege restriction of each program and migration, and whether the kernel enforces them. A limit that the
 * operator has not set is absent.
 */
export interface ProgramLimitsStatus {
  readonly memoryMiB?: (Enforcement & { readonly max: number }) | undefined
  readonly cpus?: (Enforcement & { readonly max: number }) | undefined
  readonly noNewPrivileges: Enforcement
}

export interface LauncherInit {
  /** The folder for the record of running commands. It is created when the first command starts. */
  readonly directory: string
  readonly log: Logger
  readonly limits?: ProgramLimits
  readonly sandbox?: SandboxConfig | undefined
  readonly whyNoSandbox?: string | undefined
}

export interface LaunchCommand extends Omit<ServiceCommand, 'stdio' | 'cgroup'> {
  /**
   * `version` and `source` are logged with each line of output. If `source` is `check`, the output is not logged. If `source` is `exec`,
   * the caller uses the command's streams directly.
   */
  readonly version: number
  readonly source: 'program' | 'migration' | 'rehearsal' | 'check' | 'exec'
  /** The name of the process, if the program has several. Each line of output begins with this name. */
  readonly process?: string | undefined
  /** Commands with the same group name share the operator's limits. By default, each command has its own limits. */
  readonly group?: string | undefined
  /** Removes secrets from the output. */
  readonly redact?: (text: string) => string
  /** Runs when all processes have ended, before the exit is reported. It must not reject. */
  readonly afterwards?: (() => Promise<void>) | undefined
}

/** A sandbox that has been set up, but whose command has not started yet. */
interface PreparedSandbox extends ReturnType<typeof prepareServiceProcess> {
  readonly id: string
  readonly description: string
  readonly pipe: number
}

/** The shortest grace period between SIGTERM and SIGKILL for processes left over from a peer crash. */
const leftOverGraceMs = 5000
/** Allow a large burst of output, because servers often print hundreds of lines when they start or crash. */
const linesPerSecondMax = 500
const whyNoSetpriv = process.platform === 'linux' ? 'setpriv of util-linux is not installed' : 'it needs Linux'

/** Starts programs and migrations without a shell, each in its own process group and within the operator's limits. */
export class Launcher {
  readonly sandbox: SandboxConfig | undefined
  readonly #whyNoSandbox: string
  readonly #directory: string
  readonly #log: Logger
  readonly #limits: ProgramLimits
  readonly #record: RunningCommandRegistry
  readonly #running = new Map<string, { readonly command: RunningCommand; readonly tree: ProcessTree }>()
  readonly #prepared = new Set<PreparedSandbox>()
  #found: (PrivilegeRestriction & { readonly cgroups: Cgroups }) | undefined

  constructor({ directory, log, limits = {}, sandbox, whyNoSandbox = 'it is switched off' }: LauncherInit) {
    this.#whyNoSandbox = whyNoSandbox
    this.sandbox = sandbox
    this.#directory = directory
    this.#log = log
    this.#limits = limits
    this.#record = new RunningCommandRegistry(directory)
  }

  /**
   * Starts a command. If the executable is missing, this either throws or the command fails with a message.
   *
   * @throws InstarError ProcessNotStarted
   */
  async start(command: LaunchCommand): Promise<RunningCommand> {
    if (this.sandbox && needsRehearsalNamespaces(this.sandbox, command.reach)) return this.#startInNamespaces(command)
    const prepared = this.#runLoggingErrors('use the prepared sandbox', () => this.#beginPrepared(command))
    if (prepared !== undefined) return prepared
    const id = randomBytes(16).toString('hex')
    try {
      const argv = [...this.#machine.prefix, ...command.argv]
      this.#record.add(id)
      const env = { ...command.env, [commandIdVariable]: id }
      const input = command.source === 'exec' ? 'pipe' : 'ignore'
      const cgroup = this.#addCgroup(id, command)
      const started = startServiceProcess(
        { ...command, argv, env, cgroup, stdio: [input, 'pipe', 'pipe'] },
        this.sandbox
      )
      return this.#supervise(id, started, command, cgroup !== undefined)
    } catch (cause) {
      this.#cleanUp(id)
      throw createNotStartedError(command, cause)
    }
  }

  /**
   * Sets up the sandbox of a command in advance, so that a later `start` of the same command takes less time. The command must not use
   * shared namespaces. No code of the authors runs before `start`. Call `discardPrepared` afterwards. Never rejects, because `start` also
   * works without a prepared sandbox.
   */
  async prepare(command: LaunchCommand): Promise<void> {
    const { sandbox } = this
    if (sandbox === undefined) return
    const id = randomBytes(16).toString('hex')
    let pipe: number | undefined
    try {
      this.#record.add(id)
      pipe = await openNamedPipe(join(this.#directory, `${id}.pipe`))
      const description = computeSandboxFingerprint(command, sandbox)
      const env = { ...command.env, [commandIdVariable]: id }
      const waiting = prepareServiceProcess({ ...command, env, stdio: ['ignore', 'pipe', 'pipe'] }, sandbox, pipe)
      this.#prepared.add({ ...waiting, id, description, pipe })
    } catch (err) {
      if (pipe !== undefined) closeSync(pipe)
      this.#cleanUp(id)
      this.#log.debug({ err }, 'could not prepare a sandbox')
    }
  }

  /** Ends the prepared sandboxes that `start` has not used. Never rejects. */
  async discardPrepared(): Promise<void> {
    for (const each of this.#prepared) {
      this.#prepared.delete(each)
      closeSync(each.pipe)
      await each.process.kill()
      this.#cleanUp(each.id)
    }
  }

  /** Returns the inode numbers of all files that the running commands have open or mapped for writing. Undefined if they are unknown. */
  async openFiles(): Promise<ReadonlySet<number> | undefined> {
    if (!hasProcFileSystem) return undefined
    const pids = this.#runLoggingErrors('list the processes', () =>
      [...this.#running.values()].flatMap(each => each.tree.members())
    )
    return pids && findInodesOpenForWriting(pids)
  }

  /** Creates namespaces for several commands. The caller must close them. @throws an error whose message has advice for the operator */
  async openNamespaces(init: Omit<NamespacesInit, 'bubblewrap' | 'folder'>): Promise<SharedNamespaces> {
    if (this.sandbox === undefined) throw new Error(`this peer has no sandbox, because ${this.#whyNoSandbox}`)
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 })
    return SharedNamespaces.open({
      ...init,
      bubblewrap: this.sandbox.bubblewrap,
      folder: realpathSync(this.#directory)
    })
  }

  /** Stops processes left over from a crash of this peer, and waits for them to exit. Call it before the first `start`. */
  async stopLeftoverProcesses(graceMs = leftOverGraceMs): Promise<void> {
    const ending = this.#record.list().map(async root => {
      const killAt = performance.now() + Math.max(graceMs, root.stopMs ?? 0)
      const tree = new ProcessTree(root, 'recorded')
      // Also send SIGCONT, because the peer may have crashed while the program was suspended.
      const processes = tree.signal(['SIGTERM', 'SIGCONT'])
      if (processes > 0) this.#log.warn({ processes }, 'stopping a program that is left over from an earlier start')
      await tree.waitUntilEmpty(() => performance.now() >= killAt)
    })
    await Promise.all(ending)
    this.#record.clear()
  }

  /** Kills all commands that still run, and waits until they have exited. */
  async killAll(): Promise<void> {
    await Promise.all([...this.#running.values()].map(each => each.command.kill()))
    await this.discardPrepared()
  }

  /** Reports which restrictions the kernel enforces. */
  status(): ProgramLimitsStatus {
    const { cgroups, noNewPrivileges } = this.#machine
    const enforcement = (reason: string | undefined) => ({
      enforced: reason === undefined,
      ...omitUndefined({ reason })
    })
    const limit = (max: number | undefined, reason: string | undefined) =>
      max === undefined ? undefined : { max, ...enforcement(reason) }
    return {
      ...omitUndefined({
        memoryMiB: limit(this.#limits.memoryMiB, cgroups.failures.get('memory')),
        cpus: limit(this.#limits.cpus, cgroups.failures.get('cpu'))
      }),
      noNewPrivileges: enforcement(noNewPrivileges ? undefined : whyNoSetpriv)
    }
  }

  /** Returns the reason why the kernel does not enforce the limits of a cgroup controller. Undefined if it enforces them. */
  whyUnenforced(controller: CgroupController): string | undefined {
    return this.#machine.cgroups.failures.get(controller)
  }

  /** Detects `setpriv` and sets up cgroups on first use, so that peers that run no programs skip this cost. */
  get #machine(): PrivilegeRestriction & { readonly cgroups: Cgroups } {
    return (this.#found ??= {
      ...detectPrivilegeRestriction(this.sandbox !== undefined),
      cgroups: new Cgroups(this.#limits)
    })
  }

  /** Starts a command in new namespaces, which are closed when the command exits. */
  async #startInNamespaces(command: LaunchCommand): Promise<RunningCommand> {
    let namespaces: SharedNamespaces | undefined
    const afterwards = async (): Promise<void> => {
      await namespaces?.close()
      await command.afterwards?.()
    }
    try {
      namespaces = await this.openNamespaces({ roots: new Map(), isVolatile: true })
      if (existsSync('/etc/hosts')) namespaces.write('hosts', readFileSync('/etc/hosts', 'utf8'))
      return await this.start({ ...command, reach: { ...command.reach, namespaces }, afterwards })
    } catch (thrown) {
      await namespaces?.close()
      throw thrown instanceof InstarError ? thrown : createNotStartedError(command, thrown)
    }
  }

  #beginPrepared(command: LaunchCommand): RunningCommand | undefined {
    if (this.#prepared.size === 0 || this.sandbox === undefined || command.reach?.namespaces !== undefined)
      return undefined
    const description = computeSandboxFingerprint(command, this.sandbox)
    const prepared = [...this.#prepared].find(
      ({ description: own, process }) => own === description && isWaiting(process)
    )
    if (prepared === undefined) return undefined
    this.#prepared.delete(prepared)
    // Add the cgroup and the on-disk record first, so that the command is limited and recorded from its start.
    this.#addCgroup(prepared.id, command)
    const running = this.#supervise(prepared.id, prepared.process, command)
    try {
      prepared.begin()
      return running
    } catch (thrown) {
      void running.kill()
      throw thrown
    } finally {
      this.#runLoggingErrors('close the pipe', () => closeSync(prepared.pipe))
    }
  }

  #addCgroup(id: string, { group = id, reach = {}, source, inside }: LaunchCommand): ServiceCommand['cgroup'] {
    const [insideId] = [...this.#running].find(([, each]) => each.command === inside) ?? []
    return this.#machine.cgroups.add(id, { group, reach, isCheck: source === 'check', insideId })
  }

  #supervise(id: string, started: ServiceProcess, command: LaunchCommand, entersCgroup = false): RunningCommand {
    const { version, source, process, redact, stopMs, afterwards } = command
    const { cgroups } = this.#machine
    const { pid = 0 } = started.child
    const root = {
      id,
      pid,
      startTicks: this.#runLoggingErrors('read the start time', () => findProcessEntry(pid)?.startTicks)
    }
    const tree = new ProcessTree(root, 'child')
    // In a sandbox, even an orphaned process remains a descendant of bubblewrap. So listing the descendants is enough, and avoids a scan of
    // all processes.
    const members = () => (this.sandbox === undefined ? tree.members() : listDescendantPids(pid))
    if (!entersCgroup) void cgroups.moveInto(id, pid, members)
    this.#runLoggingErrors('record the process id', () => this.#record.recordStart({ ...root, stopMs }))
    const log = this.#log.child(
      { version, source, ...omitUndefined({ process }) },
      omitUndefined({ level: source === 'check' ? 'silent' : undefined, msgPrefix: process && `${process}: ` })
    )
    const streams = { stdin: started.child.stdin, stdout: started.child.stdout, stderr: started.child.stderr }
    // For an `instar exec` command, detach the streams from the child, so that only the caller can read or close them.
    if (source === 'exec') Object.assign(started.child, { stdout: null, stderr: null })
    const output = new HostOutput(started, log, () => performance.now(), redact ?? (text => text), linesPerSecondMax)
    const onGone = ({ signal }: ProcessExit): string | undefined => {
      const limitMiB = this.#runLoggingErrors('read the cgroup', () => cgroups.findExceededMemoryMiB(id))
      this.#cleanUp(id)
      // Blame the memory limit only after SIGKILL. A container can survive the OOM kill of one process, and exit later for another reason.
      return limitMiB !== undefined && signal === 'SIGKILL'
        ? `it ran out of memory (the limit is ${limitMiB} MiB)`
        : undefined
    }
    const running = new RunningCommand({ started, pid, tree, output, streams, onGone, afterwards, log })
    this.#running.set(id, { command: running, tree })
    return running
  }

  #cleanUp(id: string): void {
    this.#running.delete(id)
    this.#runLoggingErrors('remove the record', () => this.#record.remove(id))
    this.#runLoggingErrors('remove the cgroup', () => this.#found?.cgroups.remove(id))
  }

  /** Runs a bookkeeping step. Errors are only logged, because the process has already started and the peer must keep supervising it. */
  #runLoggingErrors<T>(action: string, work: () => T): T | undefined {
    try {
      return work()
    } catch (thrown) {
      this.#log.warn(`could not ${action} of a program: ${messageOf(thrown)}`)
      return undefined
    }
  }
}

function createNotStartedError({ argv, version, redact }: LaunchCommand, cause: unknown): InstarError {
  const what = `The command ${argv[0] ?? ''} of version ${version} could not be started: ${messageOf(cause)}.`
  return new InstarError('ProcessNotStarted', redact?.(what) ?? what, { cause })
}

function isWaiting(process: ServiceProcess): boolean {
  return (process.child.exitCode ?? process.child.signalCode) === null && process.isEnding?.() !== true
}

/** Creates a named pipe, for which Node has no function. Opens it for reading and writing, and deletes its name. */
async function openNamedPipe(path: string): Promise<number> {
  await promisify(execFile)('mkfifo', ['--', path], { env: { PATH: systemPath() } })
  try {
    return openSync(path, 'r+')
  } finally {
    rmSync(path)
  }
}
