// A program runs either on the live data or in a rehearsal. The constructor of its environment makes that choice once: the one here, or
// the one in rehearsal/rehearsal-environment.ts. All other code only reads the fields.

import type { HostPlan, ProcessPlan, ProgramPlan } from '@instar/core'
import type { Launcher, RootLayers } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { ContainerFiles } from '../files/containers.js'
import type { FolderVolumes } from '../files/folder-volumes.js'
import type { PartPaths } from '../files/state-parts.js'
import type { DatabaseWatch } from '../network/database-watch.js'
import type { MemberList, MemberSource } from '../network/member-view.js'
import { Ports, type BoundEndpoint } from '../network/ports.js'
import type { DatabaseCopy } from '../network/program-network.js'
import type { StartFacts } from '../supervisor/process-specs.js'
import type { ProcessHistory } from './process-history.js'

/** The last lines of a program or migration that failed. */
export interface ProgramOutput {
  readonly version: number
  readonly source: 'program' | 'migration'
  /** The process that has failed, if the program has several. */
  readonly process?: string
  readonly rehearsal: boolean
  /** The time of the failure, in ISO 8601. */
  readonly at: string
  readonly lines: string[]
}

/** The parts of a peer that its program uses. */
interface PeerParts {
  readonly launcher: Pick<
    Launcher,
    'start' | 'prepare' | 'discardPrepared' | 'openFiles' | 'sandbox' | 'openNamespaces' | 'whyUnenforced'
  >
  /** Returns the verified folder of a bundle with a program's files. */
  readonly folderOf: (bundle: string) => Promise<string>
  readonly stateDirectory: string
  /** The folder for the saved rows of own databases. Without it, the peer saves and restores none. */
  readonly databases?: string | undefined
  readonly databaseWatch?: DatabaseWatch | undefined
  /** Where the parts of the states lie. */
  readonly parts?: PartPaths | undefined
  readonly volumes?: FolderVolumes | undefined
  readonly containers?: ContainerFiles | undefined
  readonly history?: ProcessHistory | undefined
  /** Lists the names of the values that any version declares. */
  readonly declaredNames?: (() => readonly string[]) | undefined
  readonly members?: MemberSource | undefined
  /** Receives the last lines of a program or migration that has failed. */
  readonly onFailed?: ((output: Omit<ProgramOutput, 'at'>) => void) | undefined
}

/** Where the commands of programs run, and what they reach. */
export interface Environment extends PeerParts {
  /** Commands see their data at the paths of this state directory. */
  readonly shownDirectory: string
  /** The access to folders that no snapshot covers: the operator's mounts, and kept volumes. */
  readonly outsideAccess: 'write' | 'read'
  /** The volumes whose folders hold only the writes to an overlay, by their names. */
  readonly overlays?: ReadonlyMap<string, RootLayers> | undefined
  /** Whether the data must survive a power cut. */
  readonly isDurable: boolean
  /** Whether commands may reach the machine's network and its name servers. */
  readonly hasUplink: boolean
  /** The database servers that the program's network contains. */
  readonly databaseCopies: readonly DatabaseCopy[]
  /** Gives the endpoints their addresses. */
  readonly bindEndpoints: Ports['bind']
  /** Returns the endpoints that get a port of the machine. */
  readonly publish: (endpoints: readonly BoundEndpoint[]) => readonly BoundEndpoint[]
  /** Returns the values `database.<name>` that commands get. */
  readonly bindDatabases: (values: ConfigValues) => ConfigValues
  /** Returns the members that the commands of a job may call. */
  readonly listMembers: (job: ProgramJob) => Promise<MemberList | undefined>
  /** Returns the words that start the process of a job. */
  readonly chooseCommand: (job: ProgramJob) => readonly string[]
  /** Runs when the files of a state are in place, before the commands of a job. */
  readonly onEnter: (job: ProgramJob) => Promise<void>
}

/** One version of a program in an environment, with the operator's configuration values for it. */
export interface ProgramJob extends Environment, Pick<StartFacts, 'upgrade'> {
  readonly program: ProgramPlan
  /** The process whose files and environment variables the commands get. Default: the main process. */
  readonly process: ProcessPlan
  readonly version: number
  /** The version with whose processes and open ports a start is compared. */
  readonly previousVersion?: number | undefined
  readonly limits: HostPlan['limits']
  readonly config: ConfigValues
  /** All values of the operator, including the bindings. */
  readonly values: ConfigValues
  /** Returns the program's endpoints with their addresses at this peer. */
  readonly endpoints: () => Promise<readonly BoundEndpoint[]>
  /** Aborting this signal kills a running migration, or a program that is not ready yet. */
  readonly signal: AbortSignal
}

/** Returns the environment of the program that serves the peer's callers. */
export function createLiveEnvironment(parts: PeerParts, ports = new Ports()): Environment {
  const { stateDirectory, members } = parts
  return {
    ...parts,
    shownDirectory: stateDirectory,
    outsideAccess: 'write',
    isDurable: true,
    hasUplink: true,
    databaseCopies: [],
    bindEndpoints: ports.bind.bind(ports),
    publish: endpoints => endpoints,
    bindDatabases: values => values,
    listMembers: () => Promise.resolve(members && { folder: members.folder, list: members.list() }),
    chooseCommand: ({ process }) => process.run,
    // From here on, all calls to members come from this version.
    onEnter: async ({ version }) => members?.follow(version)
  }
}
