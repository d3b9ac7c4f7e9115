// A program runs either on the live data or in a rehearsal. The function that creates its environment makes that choice once: either
// `createLiveEnvironment` here, or the one in rehearsal/rehearsal-environment.ts. All other code only reads the environment's fields.

import type { HostPlan, ProcessPlan, ProgramPlan } from '@instar/formats'
import type { Launcher, OverlayLayers } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { ContainerFileOwnership } from '../files/containers.js'
import type { FolderVolumes } from '../files/folder-volumes.js'
import type { StatePartPaths } from '../files/state-parts.js'
import type { DatabaseHealthChecker } from '../network/database-watch.js'
import type { ProgramMemberList } from '../network/member-view.js'
import { PortAllocator } from '../network/ports.js'
import type { DatabaseCopy } from '../network/program-network.js'
import type { ProcessSpecsInit } from '../supervisor/process-specs.js'
import type { TopicServer, TopicView } from '../topics/topic-server.js'
import type { BoundEndpoint, MemberListProvider, ProgramFailureOutput } from '@instar/driver'
import type { ProcessHistory } from './process-history.js'

/** The components and folders of a peer that are needed to run its program. */
interface PeerDependencies {
  readonly launcher: Pick<
    Launcher,
    'start' | 'prepare' | 'discardPrepared' | 'openFiles' | 'sandbox' | 'openNamespaces' | 'whyUnenforced'
  >
  /** Returns the verified folder of a bundle with a program's files. */
  readonly folderOf: (bundle: string) => Promise<string>
  readonly stateDirectory: string
  /** The folder for dumps of the program's own (not shared) databases. If it is absent, the peer saves and restores no database. */
  readonly databases?: string | undefined
  readonly databaseWatch?: DatabaseHealthChecker | undefined
  /** The folders that hold the parts of each state, such as the data folder and the volumes. */
  readonly parts?: StatePartPaths | undefined
  readonly volumes?: FolderVolumes | undefined
  readonly containers?: ContainerFileOwnership | undefined
  readonly history?: ProcessHistory | undefined
  /** Lists the names of the configuration values that any version declares. */
  readonly declaredNames?: (() => readonly string[]) | undefined
  readonly members?: MemberListProvider | undefined
  readonly topics?: Pick<TopicServer, 'open'> | undefined
  /** Receives the last lines of output of a program or migration that has failed. */
  readonly onFailed?: ((output: Omit<ProgramFailureOutput, 'at'>) => void) | undefined
}

/** Where a program's commands run and what they can access: either the live data, or the isolated copy of a rehearsal. */
export interface ProgramEnvironment extends PeerDependencies {
  /**
   * The state directory as commands see it. In a rehearsal, this is still the live directory's path, because the rehearsal mounts its copy
   * at the paths of the live data.
   */
  readonly shownDirectory: string
  /**
   * Whether commands may write, or only read, the folders that no snapshot covers. These are the operator's mounts, and the volumes that
   * are marked as kept.
   */
  readonly outsideAccess: 'write' | 'read'
  /** The volumes that are mounted as overlays, by name. The folder of such a volume holds only the overlay's upper (writable) layer. */
  readonly overlays?: ReadonlyMap<string, OverlayLayers> | undefined
  /** Whether the data must survive a power cut. */
  readonly isDurable: boolean
  /** Whether commands may reach the machine's network and its name servers. */
  readonly hasUplink: boolean
  /** The temporary database servers that the program can reach in a rehearsal. Empty for the live program. */
  readonly databaseCopies: readonly DatabaseCopy[]
  /** Assigns a host and a port to each endpoint of a program. */
  readonly bindEndpoints: PortAllocator['bind']
  /** Selects the endpoints that are published on a port of the machine. */
  readonly publish: (endpoints: readonly BoundEndpoint[]) => readonly BoundEndpoint[]
  /** Returns the database bindings (`database.<name>`) that commands get. A rehearsal replaces the real ones with those of its copies. */
  readonly bindDatabases: (values: ConfigValues) => ConfigValues
  /** Returns the members that the commands of a job may call. */
  readonly listMembers: (job: ProgramJob) => Promise<ProgramMemberList | undefined>
  /** Returns how the commands of a job reach the peer, if the job's contract has topics. */
  readonly openTopics: (job: ProgramJob) => Promise<TopicView | undefined>
  /** Returns the command line that starts a job's process. */
  readonly chooseCommand: (job: ProgramJob) => readonly string[]
  /** A hook that runs after the files of a state are in place, and before the commands of a job start. */
  readonly onEnter: (job: ProgramJob) => Promise<void>
}

/** The context for running the commands of one program version: its environment, its limits and the operator's configuration values. */
export interface ProgramJob extends ProgramEnvironment, Pick<ProcessSpecsInit, 'upgrade'> {
  readonly program: ProgramPlan
  /** The process whose files and environment variables the commands get. Default: the main process. */
  readonly process: ProcessPlan
  readonly version: number
  /**
   * The version that ran before this job's version. When the program starts, the peer compares its processes and open ports with those
   * recorded for the previous version.
   */
  readonly previousVersion?: number | undefined
  readonly limits: HostPlan['limits']
  readonly config: ConfigValues
  /** All configuration values that the operator has set, including the bindings of volumes, databases and endpoints. */
  readonly values: ConfigValues
  /** Returns the program's endpoints with their addresses at this peer. */
  readonly endpoints: () => Promise<readonly BoundEndpoint[]>
  /** Aborting this signal kills a running migration, or a program that is not ready yet. */
  readonly signal: AbortSignal
}

/** Returns the environment of the live program, which runs on the real data and serves the peer's callers. */
export function createLiveEnvironment(parts: PeerDependencies, ports = new PortAllocator()): ProgramEnvironment {
  const { stateDirectory, members, topics } = parts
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
    openTopics: async ({ version }) => topics?.open(version, true),
    chooseCommand: ({ process }) => process.run,
    // From here on, the program's calls to other members are sent as calls of this version.
    onEnter: async ({ version }) => members?.follow(version)
  }
}
