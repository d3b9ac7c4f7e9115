import type { ContainerSettings } from './images/container-spec.js'
import type { ImageRoot } from './images/image-root.js'
import type { Namespaces } from './namespaces.js'
import type { View } from './sandbox-view.js'
import type { ServiceProcess } from './service-process.js'
import type { TerminalSize } from './terminal.js'

/** What one process may use, besides the system, its home and the operator's grants. All mounted paths must exist. */
export interface Reach extends Partial<Pick<View, 'read' | 'write' | 'temporary' | 'hide'>> {
  /** A rehearsal gets an empty home. It can only read the operator's grants, and sees them only in namespaces. */
  readonly isRehearsal?: boolean
  /** The sources in `read` that other processes use too. A rehearsal reaches no socket or named pipe there, or in a grant (R23). */
  readonly live?: readonly string[]
  /** Makes the command see itself as the user `nobody`, for software that refuses to run as root. */
  readonly isUnprivileged?: boolean
  /** Lets a command of the peer itself open the mounted files of all users in `namespaces`. */
  readonly readsAllOwners?: boolean
  /** Replaces the machine's network. A rehearsal has no other network. */
  readonly namespaces?: Namespaces | undefined
  /** Further roots of `namespaces`, each of which covers the mount at its path. */
  readonly overlays?: ReadonlyArray<{ readonly name: string; readonly path: string; readonly isReadOnly?: boolean }>
  /** One of the roots of `namespaces`. The command then sees only that root and its mounts. */
  readonly image?: ImageRoot | undefined
  /** Makes a container of the image, in this network. */
  readonly container?: (ContainerSettings & { readonly network: Namespaces | 'machine' }) | undefined
}

/** A command that runs code of the authors. */
export interface ServiceCommand {
  /** The executable and its arguments. A name with a slash is relative to `cwd`. Other names are looked up in the `PATH` of `env`. */
  readonly argv: readonly string[]
  /** The working directory, as the command sees it. */
  readonly cwd?: string
  /** The whole environment. The command inherits no variable from the peer. */
  readonly env: Readonly<Record<string, string | undefined>>
  readonly stdio: ReadonlyArray<'ignore' | 'pipe' | 'ipc'>
  readonly reach?: Reach
  /** Gives the command a terminal, to which its input and output lead. */
  readonly terminal?: TerminalSize | undefined
  /** The running container in which the command starts, as with `docker exec`. */
  readonly inside?: Pick<ServiceProcess, 'runtimePid'> | undefined
  /** The cgroup that the command of a container enters before it starts, and the mount point of all cgroups. */
  readonly cgroup?: { readonly folder: string; readonly mount: string } | undefined
  /** How long the command may take to save its data after a crash of the peer. */
  readonly stopMs?: number | undefined
}

/** What all sandboxes of one peer have in common. */
export interface Sandbox extends Pick<View, 'hide' | 'hostile'> {
  /** The words that start bubblewrap. */
  readonly bubblewrap: readonly string[]
  /** The folders of the system, of Node and of Instar, which every command can read. */
  readonly system: readonly string[]
  readonly read: readonly string[]
  readonly write: readonly string[]
  /** The paths of `read` and `write`, which the operator has named. */
  readonly granted: readonly string[]
  readonly home: string
}
