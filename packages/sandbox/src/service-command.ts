import type { ContainerSettings } from './images/container-spec.js'
import type { ImageRoot } from './images/image-root.js'
import type { SharedNamespaces } from './namespaces.js'
import type { SandboxFileSystemView } from './sandbox-view.js'
import type { ServiceProcess } from './service-process.js'
import type { TerminalSize } from './terminal.js'

/**
 * What one sandboxed process may access, besides the system folders, its home and the paths that the operator has granted. All mounted
 * paths must exist.
 */
export interface SandboxAccess extends Partial<Pick<SandboxFileSystemView, 'read' | 'write' | 'temporary' | 'hide'>> {
  /**
   * Whether the command is a rehearsal. A rehearsal has its own home folder. It can see the paths that the operator has granted only if
   * `namespaces` is set, and it can never write to them.
   */
  readonly isRehearsal?: boolean
  /** The folder that a rehearsal sees as its home folder. Without it, the files in the home folder end with the command. */
  readonly rehearsalHome?: string
  /**
   * The source paths of the `read` mounts that running processes also use. A rehearsal cannot use a socket or named pipe in these paths, or
   * in a path that the operator has granted (R23).
   */
  readonly live?: readonly string[]
  /** Makes the command see itself as the user `nobody`, for software that refuses to run as root. */
  readonly isUnprivileged?: boolean
  /**
   * Lets the command open mounted files regardless of which user in `namespaces` owns them. This is for the peer's own commands, not for
   * the authors' code.
   */
  readonly readsAllOwners?: boolean
  /**
   * The Linux namespaces that a program's commands share. If they are set, the command uses their network instead of the machine's. If they
   * are absent, a rehearsal has no network.
   */
  readonly namespaces?: SharedNamespaces | undefined
  /** Overlay file systems that exist in `namespaces`. Each overlay is mounted at its `path`, on top of whatever is already mounted there. */
  readonly overlays?: ReadonlyArray<{ readonly name: string; readonly path: string; readonly isReadOnly?: boolean }>
  /**
   * The image in which the command runs. Its root file system must be one of those mounted in `namespaces`. The command then sees only that
   * root and the image's mounts.
   */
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
  /** Set for a container. `folder` is the cgroup that the command joins before it starts. `mount` is the mount point of the cgroup file system. */
  readonly cgroup?: { readonly folder: string; readonly mount: string } | undefined
  /** If the peer crashes, the command has this long to save its data before it is killed. */
  readonly stopMs?: number | undefined
}

/** The settings that all sandboxes of one peer share. */
export interface SandboxConfig extends Pick<SandboxFileSystemView, 'hide' | 'hostile'> {
  /** The command line that starts bubblewrap. */
  readonly bubblewrap: readonly string[]
  /** The folders of the system, of Node and of Instar, which every command can read. */
  readonly system: readonly string[]
  readonly read: readonly string[]
  readonly write: readonly string[]
  /** All paths in `read` and `write`. The operator has granted the service access to them. */
  readonly granted: readonly string[]
  readonly home: string
}
