import { fork, type ChildProcess } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { maskInheritedFileDescriptors } from './file-descriptors.js'
import { listPackageFolders } from './packages.js'

/** Settings for a process that runs an author's code. They include the files that the process may use in addition to Instar's own files. */
export interface ConfinedProcessInit {
  /** The built file to run. It must call {@link lockDown} before it imports the author's code. */
  readonly module: string
  readonly args?: readonly string[]
  /** The folder of the package that contains `module`. The process can load the package and all its dependencies. */
  readonly package: string
  /** Files and folders that the process can read. They must not contain links to other places, because Node follows links. */
  readonly read: readonly string[]
  /** An existing folder that the process can read and write. It can open LevelDB databases there. */
  readonly write?: string
  readonly heapMiB?: number
  /** The descriptor of an open file, which the process inherits for its progress record. */
  readonly progressFile?: number
  /** Receives each message from the process. Control characters are removed, so that the author's code cannot hide or fake terminal output. */
  readonly onMessage: (message: unknown) => void
}

/** A process that {@link forkConfined} has started. */
export interface ConfinedProcess {
  readonly process: ChildProcess
  /** Resolves with a human-readable reason when the process has exited. Never rejects. */
  readonly ended: Promise<string>
}

const nodeFlags = ['--permission', '--disable-sigusr1']
const stderrCharactersMax = 2000

/**
 * Starts a restricted process for an author's code. The process can use only the listed files, and cannot start programs. It inherits no
 * environment variables and no open files. These restrictions use Node's permission model, which has gaps. The started file must call
 * {@link lockDown} to close those gaps.
 */
export function forkConfined(init: ConfinedProcessInit): ConfinedProcess {
  const { heapMiB, progressFile } = init
  const written = init.write === undefined ? [] : withRealPath(init.write)
  const readable = [...listPackageFolders(init.package), ...init.read.flatMap(withRealPath), ...written]
  const stdio = ['ignore', 'ignore', 'pipe', 'ipc', ...(progressFile === undefined ? [] : [progressFile])] as const
  const child = fork(init.module, init.args ?? [], {
    execPath: process.execPath,
    execArgv: [
      ...nodeFlags,
      ...readable.map(path => `--allow-fs-read=${path}`),
      // LevelDB reads `/etc/alpine-release` when its native addon is loaded.
      ...(written.length === 0 ? [] : ['--allow-addons', '--allow-fs-read=/etc/alpine-release']),
      ...written.map(path => `--allow-fs-write=${path}`),
      ...(heapMiB === undefined ? [] : [`--max-old-space-size=${heapMiB}`])
    ],
    env: {},
    stdio: [...stdio, ...maskInheritedFileDescriptors(stdio.length)]
  })
  child.on('message', message => init.onMessage(stripControlCharacters(message)))
  let stderr = ''
  child.stderr?.setEncoding('utf8').on('data', (text: string) => (stderr = (stderr + text).slice(-stderrCharactersMax)))
  const { promise: ended, resolve } = Promise.withResolvers<string>()
  // This error also occurs when a message is sent to a process that has ended.
  child.on('error', error => resolve(error.message))
  child.once('close', (code, signal) => {
    // If the process runs out of memory, the "FATAL ERROR" line on stderr is the only explanation.
    const fatal = stderr.split('\n').find(line => line.includes('FATAL ERROR'))
    resolve(fatal ?? `its process ended: ${signal ?? `exit code ${code ?? '?'}`}`)
  })
  return { process: child, ended }
}

/** Returns a path and its real path. Node loads a module from the real path, and needs permission for both. */
function withRealPath(path: string): readonly string[] {
  return [...new Set([path, realpathSync(path)])]
}

function stripControlCharacters(message: unknown): unknown {
  return JSON.parse(JSON.stringify(message), (_key, value: unknown) =>
    typeof value === 'string' ? value.replace(controlCharacters, ' ') : value
  )
}

/** All control characters except the line feed, and characters that change the direction of text. */
const controlCharacters = /[\u0000-\u0009\u000b-\u001f\u007f-\u009f\u2028\u2029\u202a-\u202e\u2066-\u2069]+/g
