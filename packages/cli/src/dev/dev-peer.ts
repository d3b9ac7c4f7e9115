import { setTimeout as pause } from 'node:timers/promises'
import { InstarError, isFailurePhase, maybeParseJson, toClause } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { LocalPeer } from '../local/local-peer.js'

/** The place of a peer in the network of `instar dev`. Its ports stay the same across restarts. */
export interface PeerPlace {
  readonly name: string
  readonly className: string
  readonly data: string
  readonly ports: { readonly http: number; readonly peers: number; readonly inspect: number | undefined }
}

const lookEveryMs = 50
const patienceMs = 120_000
/** How long running calls have to end. A call that rests at a breakpoint would never end. */
const stopMs = 3000

/** One peer of `instar dev`. Only its policy keeps it from upgrading at once. */
export class DevPeer extends LocalPeer {
  readonly place: PeerPlace
  /** The version that the peer ran when it was last asked. */
  version = 1
  readonly #signal: AbortSignal

  /** @param signal ends all waiting */
  constructor(place: PeerPlace, ticket: (() => Promise<string>) | undefined, signal: AbortSignal) {
    super(place.name, place.data, ticket)
    this.place = place
    this.#signal = signal
  }

  async launch(settings: readonly string[] = []): Promise<void> {
    this.#signal.throwIfAborted()
    const { className, ports } = this.place
    const words = [
      ...['--http', `127.0.0.1:${ports.http}`, '--listen', `/ip4/127.0.0.1/tcp/${ports.peers}`, '--allow-programs'],
      ...['--set', `dev=${JSON.stringify({ inspectPort: ports.inspect })}`, '--set', 'policy.goNow=true'],
      ...['shareOutput=true', ...settings].flatMap(each => ['--set', each])
    ]
    await this.start({ className, words, env: { INSTAR_LOG: 'info' } }).catch((cause: unknown) => {
      const { error } = (maybeParseJson(this.output.at(-1) ?? '') ?? {}) as {
        error?: { code: string; message: string }
      }
      if (error?.code === 'BadInput') throw new InstarError('BadInput', error.message, { cause })
      throw new InstarError('PeerNotRunning', `The peer ${(cause as Error).message}`, { cause })
    })
  }

  /** Updates and returns `version`. The author can also change it with the dashboard or with other commands. */
  async refresh(): Promise<number> {
    this.version = (await this.status()).running.version
    return this.version
  }

  /** Lets the peer install a version and no later one, and waits until it runs. @throws InstarError HostFailed, Timeout */
  async install(version: number): Promise<void> {
    // A peer that does not know the version yet would install one that the version supersedes.
    await this.waitTo(`learn of version ${version}`, ({ newest }) => newest >= version)
    await this.allow(version)
    await this.#reach(version, 'run', ({ running, host }) => running.version === version && host.pid !== undefined)
  }

  /** Waits until the peer has introduced a version that it may not install. */
  introduce(version: number): Promise<void> {
    return this.#reach(version, 'introduce', status => progressOf(status, version)?.phase === 'waiting')
  }

  /** Rolls the running version back. */
  async rollBackTo(version: number): Promise<void> {
    await this.allow(version)
    await this.control.rollBack(this.version)
    await this.waitTo('roll back', ({ running }) => running.version === version)
  }

  /** Takes back the failure of a version, so that the peer serves it again, and other peers do not pause. */
  async retry(version: number): Promise<void> {
    const phase = progressOf(await this.status(), version)?.phase
    if (phase !== undefined && isFailurePhase(phase)) await this.control.resume(version)
  }

  async allow(highestVersion: number): Promise<void> {
    await this.control.changePolicy({ set: { highestVersion } })
  }

  /** Asks for the status until it meets a condition. The peer's events would come too late for an author. @throws InstarError Timeout */
  async waitTo(what: string, isDone: (status: PeerStatus) => boolean): Promise<void> {
    for (let waitedMs = 0; ; waitedMs += lookEveryMs) {
      const status = await this.status()
      this.version = status.running.version
      if (isDone(status)) return
      const reason = status.host.lastError ?? status.versions.at(-1)?.reason ?? 'see instar why'
      if (waitedMs > patienceMs) throw new InstarError('Timeout', `${this.name} does not ${what}: ${toClause(reason)}.`)
      await pause(lookEveryMs, undefined, { signal: this.#signal })
    }
  }

  /** Stops the peer, and kills it if it is slow or still starting. A second signal after the terminal's Ctrl-C would cut its stop short. */
  async end(): Promise<void> {
    const timer = setTimeout(() => void this.kill(), stopMs)
    try {
      await this.control.stop()
    } catch {
      // The peer is starting, or is stopping already.
    }
    await this.ended()
    clearTimeout(timer)
  }

  #reach(version: number, verb: string, isDone: (status: PeerStatus) => boolean): Promise<void> {
    return this.waitTo(`${verb} version ${version}`, status => {
      if (isDone(status)) return true
      const { phase = 'known', reason = phase } = progressOf(status, version) ?? {}
      const failure = isFailurePhase(phase) ? reason : version === 1 ? status.host.lastError : undefined
      if (failure === undefined) return false
      throw new InstarError('HostFailed', `${this.name} cannot ${verb} version ${version}: ${toClause(failure)}.`)
    })
  }
}

function progressOf({ versions }: PeerStatus, version: number): PeerStatus['versions'][number] | undefined {
  return versions.find(each => each.version === version)
}
