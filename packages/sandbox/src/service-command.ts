import type { ContainerSettings } from './images/container-spec.js'
import type { ImageRoot } from './images/image-root.js'
import type { SharedNamespaces } from './namespaces.js'
import type { SandboxView } from './sandbox-view.js'
import type { ServiceProcess } from './service-process.js'
import type { TerminalSize } from './terminal.js'

/**
 * What one sandboxed process may access, besides the system folders, its home and the paths that the operator has granted. All mounted
 * paths must exist.
 */
export interface SandboxAccess extends Partial<Pick<SandboxView, 'read' | 'write' | 'temporary' | 'hide'>> {
  /** A rehearsal gets an empty home. The paths that the operator has granted are read-only for it, and visible only if it has `namespaces`. */
  readonly isRehearsal?: boolean
  /** The sources in `read` that other processes use too. A rehearsal cannot use a socket or named pipe in them, or in a granted path (R23). */
  readonly live?: readonly string[]
  /** Makes the command see itself as the user `nobody`, for software that refuses to run as root. */
  readonly isUnprivileged?: boolean
  /** Lets one of the peer's own commands open mounted files regardless of which user in `namespaces` owns them. */
  readonly readsAllOwners?: boolean
  /** Shared namespaces, whose network replaces the machine's network. Without them, a rehearsal has no network. */
  readonly namespaces?: SharedNamespaces | undefined
  /** Overlays from `namespaces`, each of which is mounted over the existing mount at its path. */
  readonly overlays?: ReadonlyArray<{ readonly name: string; readonly path: string; readonly isReadOnly?: boolean }>
  /** The image to run in, which is one of the root file systems of `namespaces`. The command then sees only that root and its mounts. */
  readonly image?: ImageRoot | undefined
  /** Runs the image as a container, with these settings and in the given network. */
  readonly container?: (ContainerSettings & { readonly network: SharedNamespaces | 'machine' }) | undefined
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
  readonly reach?: SandboxAccess
  /** Runs the command in a pseudo-terminal of this size, which carries its input and output. */
  readonly terminal?: TerminalSize | undefined
  /** The running container in which the command starts, as with `docker exec`. */
  readonly inside?: Pick<ServiceProcess, 'runtimePid'> | undefined
  /** The cgroup that the command of a container enters before it starts, and the mount point of all cgroups. */
  readonly cgroup?: { readonly folder: string; readonly mount: string } | undefined
  /** How long the command may take to save its data after a crash of the peer. */
  readonly stopMs?: number | undefined
}

/** The settings that all sandboxes of one peer share. */
export interface SandboxConfig extends Pick<SandboxView, 'hide' | 'hostile'> {
  /** The command line that starts bubblewrap. */
  readonly bubblewrap: readonly string[]
  /** The folders of the system, of Node and of Instar, which every command can read. */
  readonly system: readonly string[]
  readonly read: readonly string[]
  readonly write: readonly string[]
  /** The paths that the operator has granted: all of `read` and `write`. */
  readonly granted: readonly string[]
  readonly home: string
}
