// All of the authors' code starts through `startServiceProcess`: host processes, programs, migrations, checks and rehearsals. If bubblewrap
// is available, each process has its own view of the file system (sandbox-view.ts) and its own PID namespace (service-process.ts). The
// command-line arguments are built in sandbox-arguments.ts.

import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, existsSync, statSync, writeSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { InstarError, messageOf } from '@instar/formats'
import { translateDiskErrors, type DataPaths } from '@instar/disk'
import { maskInheritedFileDescriptors } from './confinement/file-descriptors.js'
import * as z from 'zod'
import { localMachineInfo, openWithoutSymlinks } from './machine.js'
import type { SharedNamespaces } from './namespaces.js'
import { diagnoseSingleUserFailure } from './one-user/faked-root.js'
import {
  buildContainerExecLaunchPlan,
  buildSandboxConfig,
  buildSandboxFileSystemView,
  buildSandboxLaunchPlan
} from './sandbox-arguments.js'
import { findSandboxHint, hintForExec } from './sandbox-hint.js'
import type { SandboxConfig, ServiceCommand } from './service-command.js'
import {
  assertSpawned,
  setSandboxKeeperGraceMs,
  startSandboxKeeper,
  trackSandboxedProcess,
  trackUnsandboxedProcess,
  type ServiceProcess
} from './service-process.js'
import { wrapInTerminal } from './terminal.js'

const absolutePathsSchema = z.array(
  z.string().regex(/^\/[^/]/, 'expected absolute paths below /, with commas between them')
)

/** The operator's setting `sandbox`. */
export const sandboxSchema = z.union(
  [
    z.literal(false),
    z.strictObject({
      read: absolutePathsSchema.optional(),
      write: absolutePathsSchema.optional(),
      hide: absolutePathsSchema.optional()
    })
  ],
  'expected false, or paths in sandbox.read, sandbox.write and sandbox.hide'
)

/** The sandbox of a peer, or the reason why the peer has none. */
export interface SandboxAvailability {
  readonly sandbox?: SandboxConfig
  readonly whyNoSandbox?: string
}

/**
 * Tests, at the start of a peer, whether the sandbox works. If it works, records that fact on disk.
 * @param keys the known folders that contain keys; the sandbox hides these folders
 * @throws InstarError BadConfig if the sandbox has worked for this peer before and does not work now, DiskFull
 */
export async function detectSandbox(
  peer: DataPaths,
  setting: z.infer<typeof sandboxSchema> = {},
  keys: readonly string[] = [],
  installed: readonly string[] = []
): Promise<SandboxAvailability> {
  if (setting === false) return { whyNoSandbox: 'it is switched off: restart the peer with --set sandbox= to use it' }
  const sandbox = buildSandboxConfig(peer, { ...setting, keys, installed }, localMachineInfo)
  const whyNoSandbox = await findSandboxBlocker(sandbox)
  const hasHadOne = existsSync(peer.sandboxed)
  if (whyNoSandbox === undefined) {
    if (!hasHadOne) await translateDiskErrors(peer.sandboxed, () => writeFile(peer.sandboxed, '', { mode: 0o600 }))
    await translateDiskErrors(peer.home, () => mkdir(peer.home, { recursive: true, mode: 0o700 }))
    return { sandbox }
  }
  if (!hasHadOne) return { whyNoSandbox }
  throw new InstarError(
    'BadConfig',
    `This peer has had a sandbox, but now ${whyNoSandbox}. To run the service without one, add --set sandbox=false.`
  )
}

/** Starts the authors' code in its own process session, and in the sandbox if there is one. Throws if no process can be created. */
export function startServiceProcess(command: ServiceCommand, sandbox: SandboxConfig | undefined): ServiceProcess {
  if (sandbox === undefined)
    return trackUnsandboxedProcess(
      spawnDetached({ ...command, argv: wrapInTerminal(command.argv, command.terminal) }, command.stdio)
    )
  if (command.inside !== undefined)
    return { ...trackUnsandboxedProcess(spawnInContainer(command)), hintFor: hintForExec }
  return startSandbox(command, sandbox, startSandboxKeeper(command.stopMs ?? 0, command.reach?.image?.stopSignal))
}

/**
 * Sets up the sandbox for a command that has no image. The command starts only when `begin` is called. Throws if no process can be created.
 * @param pipe a named pipe, opened for both reading and writing, on which bubblewrap waits for the signal to start. Bubblewrap also starts
 *   the command if this pipe closes, and an ordinary pipe would close when the peer crashes. The named pipe never closes, because
 *   bubblewrap itself holds a write end.
 */
export function prepareServiceProcess(
  command: ServiceCommand,
  sandbox: SandboxConfig,
  pipe: number
): { readonly process: ServiceProcess; readonly begin: () => void } {
  // Start with a grace period of 0, because a command that has not started has no data to save.
  const keeper = startSandboxKeeper(0)
  const begin = (): void => {
    setSandboxKeeperGraceMs(keeper, command.stopMs ?? 0)
    writeSync(pipe, '\n')
  }
  return { process: startSandbox(command, sandbox, keeper, pipe), begin }
}

/**
 * Returns a string that identifies the whole sandbox setup of a command that has no image. The string also changes if the file or folder at
 * a mounted or hidden path is replaced by another.
 */
export function computeSandboxFingerprint(
  { argv, cwd, env, reach = {}, stopMs }: Omit<ServiceCommand, 'stdio'>,
  sandbox: SandboxConfig
): string {
  const view = buildSandboxFileSystemView(sandbox, reach, localMachineInfo)
  const inodes = [...view.read, ...view.write, ...view.hide].map(each => {
    const path = typeof each === 'string' ? each : each.from
    const found = existsSync(path) ? statSync(path) : undefined
    return [found?.dev, found?.ino]
  })
  return JSON.stringify([argv, cwd, env, stopMs, reach, view, inodes])
}

function startSandbox(
  command: ServiceCommand,
  sandbox: SandboxConfig,
  keeper: ChildProcess,
  pipe?: number
): ServiceProcess {
  const { namespaces, image, container } = command.reach ?? {}
  const opened: number[] = []
  let output: ReturnType<SharedNamespaces['openPipes']> | undefined
  const info = keeper.stdio[3] as Socket
  try {
    const launch = buildSandboxLaunchPlan(command, sandbox, localMachineInfo, pipe !== undefined)
    const { outer, view, options, inputs, argsAt, statusAt } = launch
    for (const path of launch.mounted) opened.push(openWithoutSymlinks(path))
    const pipes = inputs.map(() => 'pipe' as const)
    // Use real pipes instead of the sockets that Node would use. Images often log to /dev/stdout, and that path cannot be opened if it
    // refers to a socket.
    output = image && namespaces?.openPipes()
    const stdio = command.stdio.map((each, i) => output?.writers[i - 1] ?? each)
    const child = spawnDetached(outer, [
      ...stdio,
      'pipe',
      info,
      'pipe',
      ...pipes,
      ...opened,
      ...(pipe === undefined ? [] : [pipe])
    ])
    if (output !== undefined) Object.assign(child, { stdout: output.readers[0], stderr: output.readers[1] })
    writeAndClose(child.stdio[argsAt] as Socket, options)
    for (const [i, bytes] of inputs.entries()) writeAndClose(child.stdio[statusAt + 1 + i] as Socket, bytes)
    const started: ServiceProcess = {
      ...trackSandboxedProcess(
        child,
        keeper,
        child.stdio[statusAt] as Socket,
        image?.stopSignal,
        container !== undefined
      ),
      hintFor: each =>
        image === undefined
          ? findSandboxHint(each, view)
          : container
            ? undefined
            : diagnoseSingleUserFailure(each, image)
    }
    namespaces?.add(started)
    return started
  } finally {
    // If bubblewrap failed to start, closing this pipe also makes the keeper exit.
    info.destroy()
    for (const descriptor of [...opened, ...(output?.writers ?? [])]) closeSync(descriptor)
  }
}

function spawnInContainer(command: ServiceCommand): ChildProcess {
  const { stdio } = command
  const { outer, processText, needsPipes, namespaces } = buildContainerExecLaunchPlan(command, localMachineInfo)
  const file = namespaces.openText(processText)
  let output: ReturnType<SharedNamespaces['openPipes']> | undefined
  try {
    if (needsPipes) output = namespaces.openPipes()
    const child = spawnDetached(outer, [...stdio.map((each, i) => output?.writers[i - 1] ?? each), file])
    return Object.assign(child, output && { stdout: output.readers[0], stderr: output.readers[1] })
  } finally {
    for (const descriptor of [file, ...(output?.writers ?? [])]) closeSync(descriptor)
  }
}

function writeAndClose(pipe: Socket, bytes: Buffer): void {
  // Ignore write errors. The write fails only if bubblewrap has exited, and that exit is reported separately.
  pipe.on('error', () => undefined).end(bytes, () => pipe.destroy())
}

function spawnDetached(
  { argv: [file = '', ...args], cwd, env }: Pick<ServiceCommand, 'argv' | 'cwd' | 'env'>,
  given: ReadonlyArray<ServiceCommand['stdio'][number] | Socket | number>
) {
  const stdio = [...given, ...maskInheritedFileDescriptors(given.length)]
  return assertSpawned(spawn(file, args, { cwd, env, stdio, detached: true, serialization: 'advanced' }))
}

/** Tests the sandbox by starting Node in it. Returns the reason and a remedy if that fails, and undefined otherwise. */
async function findSandboxBlocker(sandbox: SandboxConfig): Promise<string | undefined> {
  if (process.platform !== 'linux') return 'bubblewrap needs Linux'
  if (sandbox.bubblewrap.length === 0) return 'bubblewrap (`bwrap`) is not installed: install the package bubblewrap'
  const [argv, stdio] = [
    [process.execPath, '--version'],
    ['ignore', 'ignore', 'pipe']
  ] as const
  try {
    const probe = startServiceProcess({ argv, stdio, env: {}, reach: { isRehearsal: true } }, sandbox)
    const [output, { code }] = await Promise.all([
      text(probe.child.stderr as Socket),
      probe.ended.finally(() => probe.kill())
    ])
    if (code === 0) return undefined
    return `bubblewrap does not work here (${output.trim().split('\n')[0] ?? ''}): update it, and allow it to create user namespaces`
  } catch (cause) {
    throw new InstarError('ProcessNotStarted', `The sandbox cannot be set up: ${messageOf(cause)}.`, { cause })
  }
}
