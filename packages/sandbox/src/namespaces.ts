// The commands of one program can share a network and the root file systems of their images. A small process, the *holder*, keeps the
// shared Linux namespaces alive, and each command enters them with `nsenter` before its sandbox is made:
//
//   peer ─┬─ bubblewrap ── holder
//         ├─ pasta (for outbound traffic, if that is allowed)
//         └─ nsenter, which becomes the bubblewrap of a command ── …
//
// A socket stays in the network namespace in which it was created. So the holder only creates sockets and passes them to the peer, which
// forwards the data. Each root file system is an overlay. The holder mounts it once, because two mounts that write to one folder would
// damage it.
//
// Each container has an additional holder for its own network namespace. The first holder then has the bridges between those networks, and
// no outbound access.

import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process'
import type { Socket as UdpSocket } from 'node:dgram'
import { chmodSync, closeSync, constants, mkdirSync, openSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { Socket, type Server } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { removeDirectory } from '@instar/disk'
import { maskInheritedFileDescriptors } from './confinement/file-descriptors.js'
import { toBridgeCommands, toBridgeMemberCommands, type BridgeMember } from './bridge-commands.js'
import { findExecutable, systemPath } from './executables.js'
import { buildNamespaceHolderCommand, toNsenterOptions, type NamespacesInit } from './holder-arguments.js'
import { openWithoutSymlinks } from './machine.js'
import { PastaProcess } from './pasta.js'
import { privateNetworkAddress } from './pasta-arguments.js'
import { assertSpawned, type ServiceProcess } from './service-process.js'

/** The files in /etc that describe the network. */
export const networkConfigFiles = ['hosts', 'resolv.conf'] as const
type NetworkFile = (typeof networkConfigFiles)[number]

interface HolderResponse {
  readonly id: number
  readonly pid?: number
  readonly error?: { readonly message: string; readonly code?: string }
}

const networkClosedError = { message: 'the network of the program is closed', code: 'ECONNREFUSED' }

const holderScript = `
const net = require('node:net')
const [folder, options, ...roots] = process.argv.slice(1)
// A service manager may signal all processes, and the program still needs its network while it saves its data.
process.on('SIGTERM', () => {}).on('SIGINT', () => {}).on('disconnect', () => process.exit())
for (const [name, value] of [['ip_unprivileged_port_start', '0'], ['ping_group_range', '0 65535']])
  try { require('node:fs').writeFileSync('/proc/sys/net/ipv4/' + name, value) } catch {}
for (const root of roots) {
  const lower = require('node:fs').existsSync(folder + '/' + root + '/owned') ? 'owned:image' : 'image'
  const words = ['-n', '-t', 'overlay', '-o', options + ',lowerdir=' + lower, 'overlay', 'root']
  const { status, stderr, error } = require('node:child_process').spawnSync('mount', words, { cwd: folder + '/' + root })
  if (status !== 0) { console.error('overlay: ' + (error?.message ?? stderr)); process.exit(1) }
}
process.on('message', ({ id, kind, ...place }) => {
  const fail = ({ message, code }) => process.send({ id, error: { message, code } }, () => {})
  const give = () => process.send({ id }, made, () => kind === 'connect' || made.close())
  // A paused socket reads nothing that the peer would then miss.
  const made = kind === 'connect' ? net.connect(place, give).pause()
    : kind === 'listen' ? net.createServer(early => early.destroy()).listen(place, give)
    : require('node:dgram').createSocket(net.isIPv6(place.host) ? 'udp6' : 'udp4').bind(place.port, place.host, give)
  made.on('error', fail)
})
process.send({ id: 0, pid: process.pid })`

/** The Linux namespaces that the commands of one program share. They contain the program's network and its root file systems. */
export class SharedNamespaces {
  readonly #init: NamespacesInit
  readonly #holder: ChildProcess
  readonly #exited: Promise<unknown>
  readonly #waiting = new Map<number, (response: HolderResponse, made?: unknown) => void>()
  readonly #commands = new Set<ServiceProcess>()
  readonly #attached: SharedNamespaces[] = []
  #lastId = 0
  #pid = 0
  #pasta: PastaProcess | undefined
  #closing: Promise<void> | undefined

  private constructor(init: NamespacesInit) {
    this.#init = init
    this.#holder = startHolder(init)
    this.#exited = new Promise(resolve => this.#holder.once('exit', resolve))
    this.#holder.on('message', (response: HolderResponse, made: unknown) => {
      const settle = this.#waiting.get(response.id)
      if (settle !== undefined) settle(response, made)
      else if (made instanceof Socket) made.destroy()
      else (made as Server | UdpSocket | undefined)?.close()
    })
    // If the holder (the process that keeps the namespaces alive) exits, no caller can reach the program. So close the namespaces. That
    // kills the program, and the peer then restarts it.
    this.#holder.once('disconnect', () => void this.close())
  }

  /** Creates the namespaces. A failure leaves nothing behind. @throws if the machine does not allow them, with advice for the operator */
  static async open(init: NamespacesInit): Promise<SharedNamespaces> {
    if (findExecutable('nsenter', systemPath()) === undefined)
      throw new Error('`nsenter` is not installed: install the package util-linux')
    for (const { directory, owned } of init.roots.values()) {
      // The container's root directory inherits the mode of the overlay's upper folder `data`, and all users of the container must be able
      // to enter that directory.
      if (owned !== undefined && statSync(join(directory, 'data')).mode % 8 === 0)
        chmodSync(join(directory, 'data'), 0o755)
      // Linux refuses to reuse the work folder of an earlier volatile overlay mount.
      if (init.isVolatile) await removeDirectory(join(directory, 'work'))
      mkdirSync(join(directory, 'work'), { recursive: true, mode: 0o700 })
    }
    const namespaces = new SharedNamespaces(init)
    try {
      await namespaces.#start()
      return namespaces
    } catch (thrown) {
      await namespaces.close()
      throw thrown
    }
  }

  /**
   * Returns the `nsenter` prefix that runs a command in these namespaces. If the peer does not run as root, the command still has user id 0
   * and root's capabilities inside the namespaces.
   */
  toEnterPrefix(network: SharedNamespaces | 'machine' = this): string[] {
    if (this.#closing !== undefined) throw new Error('its network is closed')
    const networkPid = network === 'machine' ? undefined : network.#pid
    const nsenter = findExecutable('nsenter', systemPath()) ?? 'nsenter'
    return [nsenter, ...toNsenterOptions(this.#init, this.#pid, networkPid, process.getuid?.() === 0)]
  }

  /**
   * Connects the network namespaces in `others` through Linux bridges that are created in this namespace. This namespace has the IP address
   * `address` on each bridge. If one of the namespaces closes, all of them close.
   */
  async bridge(address: string, others: ReadonlyMap<BridgeMember, SharedNamespaces>): Promise<void> {
    this.#attached.push(...others.values())
    for (const other of others.values()) void other.#exited.then(() => this.close())
    const members = [...others].map(([each, other]) => ({
      ...each,
      other,
      pid: other.#pid,
      hasPasta: other.#pasta !== undefined
    }))
    await this.#configure(toBridgeCommands(address, members))
    await Promise.all(members.map(each => each.other.#configure(toBridgeMemberCommands(each, members))))
  }

  async #configure(lines: readonly string[]): Promise<void> {
    const running = promisify(execFile)('env', [...this.toEnterPrefix(), 'ip', '-batch', '-'], {
      env: { PATH: systemPath() }
    })
    // Ignore errors of stdin, because the exit code reports any failure.
    running.child.stdin?.on('error', () => undefined).end(`${lines.join('\n')}\n`)
    await running
  }

  /** Returns the path of a network file, such as `hosts`, as seen inside the namespaces. */
  pathOfFile(name: NetworkFile): string {
    return join(this.#init.folder, name)
  }

  /** Returns the path of a root file system, as seen inside the namespaces. */
  pathOfRoot(name: string): string {
    return join(this.#init.folder, 'roots', name, 'root')
  }

  /** Returns a folder in which a command inside the namespaces can create mount points. */
  pathOfStagingFolder(): string {
    return join(this.#init.folder, 'stage')
  }

  /** Converts a path inside the namespaces to the path under /proc through which the peer can access it. */
  toOutsidePath(path: string): string {
    return `/proc/${this.#pid}/root${path}`
  }

  /** Overwrites a network file in place, so that running commands see the new content. */
  write(name: NetworkFile, text: string): void {
    if (this.#closing === undefined) writeFileSync(this.toOutsidePath(this.pathOfFile(name)), text, { mode: 0o644 })
  }

  /** Opens an unnamed in-memory file that contains this text. The caller must close the descriptor. */
  openText(text: string): number {
    const path = this.toOutsidePath(join(this.#init.folder, 'text'))
    try {
      writeFileSync(path, text, { mode: 0o600 })
      return openSync(path, 'r')
    } finally {
      rmSync(path, { force: true })
    }
  }

  /** Opens real pipes for stdout and stderr, because Node has no function that creates a pipe. The caller must close the write ends. */
  openPipes(): { readonly writers: readonly number[]; readonly readers: readonly Socket[] } {
    const paths = ['stdout', 'stderr'].map(name => this.toOutsidePath(join(this.#init.folder, name)))
    const ends: number[] = []
    try {
      // Use mode 666, so that every user of a container can open /dev/stdout.
      execFileSync('mkfifo', ['-m', '666', ...paths], { env: { PATH: systemPath() }, stdio: 'ignore' })
      for (const flags of [constants.O_RDONLY | constants.O_NONBLOCK, constants.O_WRONLY])
        for (const path of paths) ends.push(openSync(path, flags))
    } catch (thrown) {
      for (const end of ends) closeSync(end)
      throw thrown
    } finally {
      for (const path of paths) rmSync(path, { force: true })
    }
    return { writers: ends.slice(2), readers: ends.slice(0, 2).map(fd => new Socket({ fd, writable: false })) }
  }

  /** Registers a command, so that it is killed when the namespaces close. */
  add(command: ServiceProcess): void {
    this.#commands.add(command)
    void command.emptied?.then(() => this.#commands.delete(command))
  }

  /** Connects to a TCP port inside the network namespace. The caller must attach an error listener immediately. */
  connect(host: string, port: number): Promise<Socket> {
    // Avoid 127.0.0.1 as the source address, because many images trust local callers. The PostgreSQL image requires no password from them.
    const localAddress = this.#pasta && privateNetworkAddress
    return this.#requestSocket({ kind: 'connect', host, port, localAddress })
  }

  /** Listens on a TCP port inside the network namespace. */
  listen(host: string, port: number): Promise<Server> {
    return this.#requestSocket({ kind: 'listen', host, port })
  }

  /** Binds a UDP port inside the network namespace. */
  bind(host: string, port: number): Promise<UdpSocket> {
    return this.#requestSocket({ kind: 'bind', host, port })
  }

  /** Kills the commands that still run, and waits until the ports are free and the root file systems are unmounted. Never rejects. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close())
  }

  async #close(): Promise<void> {
    for (const [id, settle] of this.#waiting) settle({ id, error: networkClosedError })
    await Promise.all([...this.#commands].flatMap(each => [each.kill(), each.ended]))
    await Promise.all([this.#pasta?.stop(), ...this.#attached.map(each => each.close())])
    if (this.#holder.connected) this.#holder.disconnect()
    await this.#exited
  }

  async #start(): Promise<void> {
    const { roots, ports, isVolatile } = this.#init
    let output = ''
    const stderr = this.#holder.stderr as Socket
    stderr.on('data', (chunk: Buffer) => (output ||= chunk.toString().split('\n')[0] ?? ''))
    this.#pid = await new Promise<number>((resolve, reject) => {
      this.#holder.once('message', ({ pid = 0 }: HolderResponse) => resolve(pid))
      stderr.once('close', () => reject(toHolderError(output)))
    })
    // Linux creates these overlay work folders with no permissions, even for their owner. That would break tools that measure or copy the
    // peer's directory.
    for (const name of isVolatile ? ['', 'incompat', 'incompat/volatile'] : [''])
      for (const { directory } of roots.values()) chmodSync(join(directory, 'work/work', name), 0o700)
    if (ports !== undefined) this.#pasta = await PastaProcess.start(this.#pid, ports)
  }

  #requestSocket<T>(request: object): Promise<T> {
    const id = ++this.#lastId
    return new Promise<T>((resolve, reject) => {
      const settle = ({ error }: HolderResponse, made?: unknown): void => {
        this.#waiting.delete(id)
        if (made !== undefined) resolve(made as T)
        // A response with neither a socket nor an error means that Linux dropped the socket, because the peer has too many open files.
        else reject(Object.assign(new Error(error?.message ?? 'too many files are open'), error ?? { code: 'EMFILE' }))
      }
      if (this.#closing !== undefined) return settle({ id, error: networkClosedError })
      this.#waiting.set(id, settle)
      this.#holder.send({ id, ...request }, error => error && settle({ id, error: { message: error.message } }))
    })
  }
}

function startHolder(init: NamespacesInit): ChildProcess {
  const { argv, mounted } = buildNamespaceHolderCommand(
    init,
    [process.execPath, '-e', holderScript],
    process.getuid?.() === 0
  )
  const [file = '', ...args] = argv
  const opened: number[] = []
  try {
    for (const path of mounted) opened.push(openWithoutSymlinks(path))
    const stdio = [
      'ignore',
      'ignore',
      'pipe',
      'ipc',
      ...opened,
      ...maskInheritedFileDescriptors(4 + opened.length)
    ] as const
    return assertSpawned(
      spawn(file, args, { cwd: '/', env: { PATH: systemPath() }, stdio: [...stdio], detached: true })
    )
  } finally {
    for (const each of opened) closeSync(each)
  }
}

function toHolderError(output: string): Error {
  const [, ofMount] = /^overlay: (.*?)\.?$/.exec(output) ?? []
  return new Error(
    ofMount === undefined
      ? `bubblewrap cannot create a network here (${output}): allow it to create user namespaces with capabilities`
      : `the image cannot be mounted (${ofMount}): use Linux 5.11 or newer, and keep the peer's directory on a local disk with ext4, XFS or Btrfs`
  )
}
