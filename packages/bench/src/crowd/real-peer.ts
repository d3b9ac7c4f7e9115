import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { PeerStatus } from '@instar/cli/testing'
import { privateKeyFromProtobuf } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import type { InstarBuild } from '../other-build.js'
import { httpGetText, PeerUsageProbe } from '../probe/probe.js'

/**
 * The one real peer that the crowd benchmark measures. Unlike a `LocalPeer`, it prints no JSON for each announcement, and there is no
 * timeout for starting it.
 */
export class MeasuredPeer {
  readonly probe: PeerUsageProbe
  readonly httpPort: number
  readonly #build: InstarBuild
  readonly #directory: string
  readonly #listen: string
  #child: ChildProcess | undefined

  private constructor(build: InstarBuild, directory: string, [port = 0, httpPort = 0]: number[], isProfiled: boolean) {
    this.#build = build
    this.#directory = directory
    this.#listen = `/ip4/127.0.0.1/tcp/${port}`
    this.httpPort = httpPort
    this.probe = new PeerUsageProbe({ socketPath: this.#path('probe.sock'), port, isProfiled })
  }

  /** Creates a network in an empty folder, but does not start its peer. */
  static async create(build: InstarBuild, directory: string, isProfiled: boolean): Promise<MeasuredPeer> {
    const peer = new MeasuredPeer(build, directory, await findFreePorts(2), isProfiled)
    await peer.runCommand('network', 'create', '--class', build.fixture('store'), '--no-passphrase')
    return peer
  }

  get identity(): PrivateKey {
    return privateKeyFromProtobuf(readFileSync(this.#path('peer/identity.key')))
  }

  get address(): string {
    return `${this.#listen}/p2p/${this.identity.publicKey.toString()}`
  }

  start(): void {
    const output = openSync(this.#path('output'), 'a')
    const options = ['--data', this.#path('peer'), '--listen', this.#listen, '--http', `127.0.0.1:${this.httpPort}`]
    this.#child = spawn(process.execPath, [this.#build.instarExecutablePath, 'peer', 'start', ...options], {
      env: { ...process.env, ...this.probe.env },
      stdio: ['ignore', output, output]
    }).on('exit', () => (this.#child = undefined))
    closeSync(output)
  }

  async stop(): Promise<void> {
    if (this.#child?.kill() === true) await once(this.#child, 'exit')
  }

  /** Checks that the peer's process is still running. @throws Error with the peer's last output */
  assertRunning(): void {
    if (this.#child === undefined)
      throw new Error(`the peer has ended: ${readFileSync(this.#path('output'), 'utf8').slice(-1000)}`)
  }

  /** Runs an `instar` command with the network's keys, and returns its output. @throws Error if the command fails */
  async runCommand(...commandArgs: readonly string[]): Promise<string> {
    const args = [this.#build.instarExecutablePath, ...commandArgs, '--data', 'peer', '--keys', 'keys']
    // Run in the network's folder, because `instar release` writes its proposal to the working directory.
    return (await promisify(execFile)(process.execPath, args, { cwd: this.#directory })).stdout.trim()
  }

  /** Sends a GET request to the peer's control API, and returns the body of the response. */
  fetchControlApi(path: string): Promise<string> {
    const [name = '', value] = readFileSync(this.#path('peer/control.auth'), 'utf8').trim().split(': ')
    return httpGetText({ socketPath: this.#path('peer/control.sock'), path: `/v1/${path}`, headers: { [name]: value } })
  }

  async status(): Promise<PeerStatus> {
    return JSON.parse(await this.fetchControlApi('status')) as PeerStatus
  }

  #path(name: string): string {
    return join(this.#directory, name)
  }
}

/** Calls the service once. Returns whether the call has succeeded. */
export function tryServiceCall(port: number): Promise<boolean> {
  return httpGetText({ host: '127.0.0.1', port, path: '/read?args=[0]' }).then(
    () => true,
    () => false
  )
}

async function findFreePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map(server => once(server, 'listening')))
  const ports = servers.map(server => (server.address() as AddressInfo).port)
  await Promise.all(servers.map(server => once(server.close(), 'close')))
  return ports
}
