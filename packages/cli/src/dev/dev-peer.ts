import { setTimeout as pause } from 'node:timers/promises'
import { InstarError, isFailurePhase, maybeParseJson, stripFullStop } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { LocalPeer } from '../local/local-peer.js'

/** The name, class, data directory and ports of a peer in `instar dev`. They stay the same across restarts. */
export interface DevPeerSetup {
  readonly name: string
  readonly className: string
  readonly data: string
  readonly ports: { readonly http: number; readonly peers: number; readonly inspect: number | undefined }
  /** The port of each `direct` and `udp` endpoint of a program, by the endpoint's name. */
  readonly endpoints: Readonly<Record<string, number>>
}

const pollIntervalMs = 50
const waitTimeoutMs = 120_000
/** How long a stopping peer has to finish its running calls before it is killed. A call that is paused at a breakpoint would never finish. */
const stopTimeoutMs = 3000

/**
 * One peer of `instar dev`. Left alone, the peer would install each release at once. So this class controls when it upgrades, by setting
 * the policy rule `highestVersion`.
 */
export class DevPeer extends LocalPeer {
  readonly place: DevPeerSetup
  /** The version that the peer ran when its status was last fetched. */
  version = 1
  readonly #signal: AbortSignal

  /** @param signal aborts all methods that wait for the peer */
  constructor(place: DevPeerSetup, ticket: (() => Promise<string>) | undefined, signal: AbortSignal) {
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

  /**
   * Fetches the version that the peer runs, and stores it in `version`. Without this call, `version` can be stale, because the author can
   * also upgrade the peer with the dashboard or other commands.
   */
  async refreshVersion(): Promise<number> {
    this.version = (await this.status()).running.version
    return this.version
  }

  /** Allows the peer to install `version`, but no later version, and waits until the peer runs `version`. @throws InstarError HostFailed, Timeout */
  async install(version: number): Promise<void> {
    // Wait until the peer has received this version, and only then raise its `highestVersion`. Otherwise the peer could install an older
    // version that this version supersedes.
    await this.pollStatusUntil(`learn of version ${version}`, ({ newest }) => newest >= version)
    await this.allowVersionsUpTo(version)
    await this.#waitForVersion(
      version,
      'run',
      ({ running, host }) => running.version === version && (host.pid !== undefined || host.isIdle === true)
    )
  }

  /** Waits until the peer has introduced a version, while its policy still forbids installing that version. */
  waitUntilIntroduced(version: number): Promise<void> {
    return this.#waitForVersion(version, 'introduce', status => findVersionStatus(status, version)?.phase === 'waiting')
  }

  /** Rolls the peer back from its running version, and waits until it runs `version`. */
  async rollBackTo(version: number): Promise<void> {
    await this.allowVersionsUpTo(version)
    await this.control.rollBack(this.version)
    await this.pollStatusUntil('roll back', ({ running }) => running.version === version)
  }

  /**
   * Clears the peer's record that a version has failed. The peer then serves the version again, and other peers do not pause their upgrades
   * because of the failure.
   */
  async clearFailure(version: number): Promise<void> {
    const phase = findVersionStatus(await this.status(), version)?.phase
    if (phase !== undefined && isFailurePhase(phase)) await this.control.resume(version)
  }

  async allowVersionsUpTo(highestVersion: number): Promise<void> {
    await this.control.changePolicy({ set: { highestVersion } })
  }

  /**
   * Polls the peer's status until it meets a condition. The peer's event stream has too much latency for interactive use.
   * @throws InstarError Timeout
   */
  async pollStatusUntil(what: string, isDone: (status: PeerStatus) => boolean): Promise<void> {
    for (let waitedMs = 0; ; waitedMs += pollIntervalMs) {
      const status = await this.status()
      this.version = status.running.version
      if (isDone(status)) return
      const reason = status.host.lastError ?? status.versions.at(-1)?.reason ?? 'see instar why'
      if (waitedMs > waitTimeoutMs)
        throw new InstarError('Timeout', `${this.name} does not ${what}: ${stripFullStop(reason)}.`)
      await pause(pollIntervalMs, undefined, { signal: this.#signal })
    }
  }

  /**
   * Stops the peer through its control API, and kills it if it stops too slowly or is still starting. The method sends no SIGINT: after the
   * terminal's Ctrl-C, that would be a second signal, which aborts the graceful stop.
   */
  async shutDown(): Promise<void> {
    const timer = setTimeout(() => void this.kill(), stopTimeoutMs)
    try {
      await this.control.stop()
    } catch {
      // Ignore the error: the peer is still starting, or is already stopping.
    }
    await this.ended()
    clearTimeout(timer)
  }

  #waitForVersion(version: number, verb: string, isDone: (status: PeerStatus) => boolean): Promise<void> {
    return this.pollStatusUntil(`${verb} version ${version}`, status => {
      if (isDone(status)) return true
      const { phase = 'known', reason = phase } = findVersionStatus(status, version) ?? {}
      const failure = isFailurePhase(phase) ? reason : version === 1 ? status.host.lastError : undefined
      if (failure === undefined) return false
      throw new InstarError('HostFailed', `${this.name} cannot ${verb} version ${version}: ${stripFullStop(failure)}.`)
    })
  }
}

function findVersionStatus({ versions }: PeerStatus, version: number): PeerStatus['versions'][number] | undefined {
  return versions.find(each => each.version === version)
}
