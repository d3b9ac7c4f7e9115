// The contract between a peer and a driver that the user plugs in. The peer knows how to run a class by itself. For any other kind of service,
// it calls only these interfaces, so a peer without the plug-in contains none of its code.

import type { Stats } from 'node:fs'
import type { CoreEvent, DatabaseCheckOutcome, PeerState, ProgramCheckOutcome } from '@instar/core'
import type { CallErrorCode, CodeRef, HostPlan, ProcessPlan, Program, ProgramPlan } from '@instar/formats'
import type { DataPaths, ScratchFolderManager } from '@instar/disk'
import type { TableVerifier } from '@instar/disk/level'
import type { Launcher, LauncherInit, RunningCommand, SharedNamespaces, TerminalSize } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { SetAsideData } from '@instar/simulator-runtime/peer'
import type { Driver, IsolatedHost, ServiceExit } from '../driver.js'
import type { StrangerRead } from '../replay/refusals.js'
import type { SampledRead } from '../replay/response-summary.js'
import type { BoundEndpoint, ProgramNetworkFields } from './endpoints.js'
import type { MemberListProvider } from './members.js'
import type { ProgramGate } from './program-gate.js'

/** An entry of the option `drivers` of `createPeer`. */
export interface DriverPlugin {
  /** The kind of service that the driver runs. */
  readonly kind: 'program'
  /** Loads the driver's code. A running peer calls it only if it may run, or has run, a service of this kind. */
  load(): Promise<DriverModule>
}

/** The loaded code of a driver. */
export interface DriverModule {
  /** Creates the driver for a running peer. Touches no file before `start`. */
  createDriver(context: DriverContext): PluggedDriver
  /** Returns the operations on the service's files that need no running peer. @param values the operator's current configuration values */
  filesOf(paths: PeerPaths, values: ConfigValues): ServiceFiles
  readonly attributes: FileAttributeAccess
}

export interface PeerPaths extends DataPaths {
  /** The known folders with signing keys, which the service must not reach. */
  readonly keys?: readonly string[]
}

/** What a peer lends to a driver. */
export interface DriverContext extends Omit<LauncherInit, 'directory'> {
  readonly network: string
  readonly paths: PeerPaths
  readonly state: () => Readonly<PeerState>
  /** Reports an event to the core. */
  readonly input: (event: CoreEvent) => void
  /** Returns the operator's current configuration values. */
  readonly config: () => ConfigValues
  /** How long a program may leave its requests without any response before the driver checks it. */
  readonly silenceMs: number
  readonly host: ModuleHost
  readonly scratch: ScratchFolderManager
  readonly tables: TableVerifier
  readonly members: MemberListProvider
  /** Returns the folder with a bundle's files. */
  readonly folderOf: (bundle: string) => Promise<string>
  /** Returns the path of a verified module. @throws InstarError BundleUnavailable */
  readonly modulePath: (module: CodeRef) => Promise<string>
  /** Receives the counts of the broadcasts that the program of `version` has received on one topic. */
  readonly onMessages: (version: number, topic: string, counts: readonly MessageCount[]) => void
  /** Returns an error message if no service may run on the current data. */
  readonly dataProblem: () => string | undefined
  /** Returns the recent reads that a rehearsal replays. Absent if the operator has disabled the replay. */
  readonly sample: (() => readonly SampledRead[]) | undefined
  /** Returns a stranger's request for each route that a logged-in caller has read, also before the peer's last start. */
  readonly strangers: (() => readonly StrangerRead[]) | undefined
  readonly onExit: (exit: ServiceExit) => void
  readonly onStatusChange: () => void
  readonly wallMs: () => number
}

/** The number of broadcasts that had the same contract and the same outcome. */
export interface MessageCount {
  /** A version with that contract, or 0 if the peer knows none. */
  readonly version: number
  readonly outcome: CallErrorCode | 'ok'
  readonly count: number
  /** Whether the program must be able to use such messages, because their contract is its own or an earlier one that is not retired. */
  readonly isJudged: boolean
}

/**
 * Loads the code of a plan in an isolated host process, runs `work`, and stops that process. If `isMuted` is set, the output and the errors
 * of that process are suppressed.
 */
export type RunWithIsolatedHost = <T>(
  plan: HostPlan,
  signal: AbortSignal,
  work: (code: IsolatedHost) => T | Promise<T>,
  isMuted?: boolean,
  network?: SharedNamespaces
) => Promise<T>

/**
 * The host process that runs the code in a program's module. The driver that runs classes also implements this interface. That driver
 * reports exits of the host process itself.
 */
export interface ModuleHost extends Driver {
  /** Queues new calls, drains the running ones, and waits until the host process has exited. */
  close(): Promise<void>
  /** Queues calls while no host process serves them. */
  hold(): void
  readonly visit: RunWithIsolatedHost
}

/** A plugged-in driver in a running peer. */
export interface PluggedDriver {
  /** Carries out the core's decisions. */
  readonly driver: Driver
  /** Ends the processes that an earlier run has left, and removes its temporary files. @throws InstarError BadConfig */
  start(): Promise<void>
  /** Waits until a new version can no longer be migrating its data (R25). @throws if `signal` aborts */
  awaitFirstStart(signal: AbortSignal): Promise<void>
  /** Kills the remaining processes, and releases the ports. Call it after `driver.stop`. */
  close(): Promise<void>

  /** The way from the peer's listeners to the running program. */
  readonly gate: Pick<ProgramGate, 'enter' | 'opened'>
  /** Returns the addresses that a program's endpoints get with these values. @throws InstarError ProcessNotStarted, DiskFull */
  bindEndpoints(
    program: ProgramNetworkFields,
    values: ConfigValues,
    isSecond: boolean
  ): Promise<readonly BoundEndpoint[]>
  /** Sets the function that opens the listeners for callers. The driver awaits it before a program starts. */
  onEndpoints(listen: (program: ProgramPlan, endpoints: readonly BoundEndpoint[]) => Promise<void>): void

  /** Runs a program's `ready` check, and then the named check. Never rejects. */
  check(name: 'caughtUp' | 'settled'): Promise<ProgramCheckOutcome>
  /** Checks that the servers of a program's databases are usable. Never rejects. */
  checkDatabases(program: Pick<Program, 'volumes'>): Promise<DatabaseCheckOutcome>

  /** Lists the processes of the program, or only the one with this name. @throws InstarError BadInput if there is none */
  processes(name?: string): ProcessPlan[]
  /** Makes the next switch restart one process, or all. @throws InstarError if a process is unknown, or would fail to start (R27) */
  markForRestart(name?: string): Promise<void>
  /** Runs a command of `instar exec`. @throws InstarError */
  exec(request: ExecRequest, signal: AbortSignal): Promise<RunningExec>
  /** Checks the folders and mounts that a change sets. @param values all values after the change @throws InstarError BadInput */
  assertPathsUsable(set: ConfigValues, values: ConfigValues): Promise<void>

  status(): DriverStatus
  /** The last output of the program or migration that has failed most recently. */
  lastFailure(): ProgramFailureOutput | undefined
  /** Lists the state directories of the volumes that count towards the size of the state. */
  listStateVolumes(): string[]
  /** Lists the data of volumes that rollbacks have set aside. */
  listSetAside(): SetAsideData[]
  /** Copies most of the service's files into a backup while the service runs. @throws InstarError BadInput, DiskFull */
  beginBackup(to: DataPaths, signal: AbortSignal): Promise<ServiceBackup>
}

/** A driver's section of the peer's status. */
interface DriverStatus {
  readonly limits?: ReturnType<Launcher['status']>
  /** Why the running program counts as not ready. */
  readonly unready?: string | undefined
  readonly warnings: readonly string[]
}

/** The last lines of output of a program or migration that failed. */
export interface ProgramFailureOutput {
  readonly version: number
  readonly source: 'program' | 'migration'
  /** The process that has failed, if the program has several. */
  readonly process?: string
  readonly rehearsal: boolean
  /** The time of the failure, in ISO 8601. */
  readonly at: string
  readonly lines: string[]
}

/** The operator's request to run a command with `instar exec`. */
export interface ExecRequest {
  /** The name of the process in whose environment the command runs. Default: the main process. */
  readonly process?: string | undefined
  readonly command: readonly string[]
  readonly terminal?: TerminalSize | undefined
}

/** A running command of `instar exec`. The caller must read both output streams to their end, or destroy them. */
export interface RunningExec extends Pick<RunningCommand, 'streams'> {
  readonly resize: (size: TerminalSize) => void
  /** `message` is set if the peer has terminated the command. Never rejects. */
  readonly exited: Promise<{ readonly code: number; readonly message?: string | undefined }>
}

/** A backup whose first round is done. */
export interface ServiceBackup {
  /** Copies the remaining changes. Call it while the service is stopped. @throws InstarError BadInput, DiskFull, DatabaseFailed */
  finish(): Promise<BackedUpFiles>
  /** Copies a folder of the peer, such as that of the bundles, into an empty folder. The service may run meanwhile. */
  copyFolder(from: string, to: string): Promise<void>
  /** Makes the copy readable for the peer's user. The service may run again meanwhile. */
  seal(): Promise<void>
}

/** What a backup holds besides the peer's own files and its database. */
export interface BackedUpFiles {
  /** The names of the databases whose rows the backup contains. These are databases that only this peer's program uses. */
  readonly databases?: readonly string[]
  readonly dataFolder?: BackedUpFolder
  readonly volumes?: readonly BackedUpFolder[]
  /** A text that says which parts of a program's data the backup includes. */
  readonly coverage?: string
}

/** Describes the data folder or a folder volume at the time of a backup. `space` is the name of the state that was in the folder. */
export interface BackedUpFolder {
  readonly path: string
  readonly isAdopted: boolean
  readonly space: string
  /** The name of the volume. Absent for the data folder. */
  readonly volume?: string
}

/** The operations on a service's files that need no running peer. */
export interface ServiceFiles {
  /** Gains access to the files that belong to the users of containers. Never rejects. */
  open(): Promise<void>
  /** Lists the folders outside the peer's directory in which the service keeps data. */
  listWritableFolders(): string[]
  /** Checks the folders and mounts that a change sets. @param values all values after the change @throws InstarError BadInput */
  assertPathsUsable(set: ConfigValues, values: ConfigValues): void
  /**
   * Takes over the folders of an existing service. `data`, if given, becomes the data folder.
   * @param values all values, with the settings that bind `how.volumes`
   * @throws InstarError BadInput, DiskFull, AccessDenied
   */
  adopt(data: string | undefined, values: ConfigValues, how: FolderAdoption): Promise<void>
  /** Throws if a part of the old state `space` is missing. @throws InstarError */
  assertStateComplete(space: string): void
  /** Checks that a backup can replace the present files. @throws InstarError BadInput */
  assertReplaceable(backup: BackedUpFiles): Promise<void>
  /** Replaces the service's files with those of an unpacked backup. */
  replace(replacement: FileReplacement): Promise<void>
}

export interface FolderAdoption {
  /** The version that has written the files. */
  readonly version: number
  /** Whether the data folder is copied, instead of being used in place. */
  readonly copies: boolean
  /** Absolute folders, by the names of their volumes. */
  readonly volumes: Readonly<Record<string, string>>
}

export interface FileReplacement {
  readonly backup: BackedUpFiles & { readonly version: number }
  readonly unpacked: DataPaths
  /** Receives the replaced files. */
  readonly aside: DataPaths
  /** The version of the replaced files. */
  readonly version: number
  /** Replaces the peer's own files and its state directory. The driver calls it once, between its own steps. */
  readonly replacePeerFiles: () => Promise<void>
}

/** Reads and writes what a backup keeps of a file besides its content, mode and time. Paths are bytes, because they need not be UTF-8. */
export interface FileAttributeAccess {
  /** Whether an entry is an overlay whiteout, which marks a file of an image as deleted. */
  isWhiteout(stats: Stats): boolean
  makeWhiteout(path: Buffer): Promise<void>
  loadExtendedAttributes(path: Buffer): Iterable<[name: string, value: string]>
  setExtendedAttributes(path: Buffer, attributes: Iterable<readonly [string, string]>): void
  setOwner(path: Buffer, uid: number, gid: number): Promise<void>
}
