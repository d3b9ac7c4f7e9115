import type { Json } from '@instar/core'
import type { ServedContract } from '@instar/simulator-runtime/codec'
import type { ShownRule } from '../policy/shown-policy.js'
import type { StateRehearsalReport } from '../host/state-rehearsal-report.js'
import type { ControlEvent } from './schema/events.js'
import type { PolicyChange } from './schema/policy.js'
import type { CertificateStatus, PeerPage, PeerStatus } from './schema/status.js'
import type { Why } from './schema/why.js'
import type { ConfigChange, ConfigReport } from './schema/service-config.js'
import type { ShownTimer, TimerTarget } from './schema/timers.js'
import type { NewToken, ShownToken, TokenRequest } from './schema/tokens.js'

/**
 * The operations of a peer that other processes can use through its control API. The peer implements them, and {@link ControlServer}
 * offers them.
 *
 * Operations throw `InstarError`. Only `call` and `contract` can also throw `CallError`. The caller receives the same error. Each `signal`
 * aborts when the caller disconnects.
 */
export interface PeerControl {
  /** Returns the peer's status. To stay small in a large network, the status lists only the most important other peers. */
  status(): PeerStatus

  peers(query: PeerQuery): PeerPage

  /** Explains what this peer or another one is waiting for. @throws InstarError `BadInput` for an unknown peer */
  why(peer?: string): Why

  /**
   * Approves this peer's upgrade to a version, as the schedule `manual` requires. With `now`, the peer skips its schedule. All other
   * conditions still apply: for example, the version must be healthy at other peers (§1).
   *
   * @throws InstarError `BadInput` if `now` is set and the version is on hold or above the highest allowed version
   */
  approve(version: number, options?: { readonly now?: boolean }): Promise<void>

  /** Blocks this peer's upgrade to one version or to all versions, even after the deadline. Resolves when the hold is stored. */
  hold(target: HoldTarget): Promise<void>
  /** Ends a hold, and retries versions that failed at this peer. Also restarts a host that stays down after too many crashes. */
  resume(target: HoldTarget): Promise<void>

  policy(): readonly ShownRule[]

  /** Changes rules of the operator's policy. Resolves when the change is stored. */
  changePolicy(change: PolicyChange): Promise<readonly ShownRule[]>

  /** Lists the names of the service's configuration values. */
  config(): ConfigReport

  /**
   * Changes the service's configuration, and waits up to 20 seconds for a host to run with the new values.
   *
   * @throws InstarError `BadInput` if the running code refuses the values. The configuration stays unchanged.
   */
  changeConfig(change: ConfigChange): Promise<ConfigReport>

  /** The bearer tokens of the HTTP listener. `create` and `revoke` throw InstarError `BadInput` for a name that is taken or unknown. */
  readonly tokens: {
    list(): ShownToken[]
    create(request: TokenRequest): Promise<NewToken>
    revoke(name: string): Promise<void>
  }

  /** Lists the next timers of the object. @throws InstarError `Stopped` if no host is running */
  timers(countMax: number): Promise<ShownTimer[]>

  /** Removes timers, and returns their number. @throws InstarError `Stopped` if no host is running */
  clearTimers(target: TimerTarget): Promise<number>

  /** Rolls back a version that is on trial. @throws InstarError `BadInput` if it is not on trial at this peer or cannot be rolled back */
  goBack(version: number): Promise<void>

  /**
   * Rehearses the upgrade to a version (default: the next) on a copy of the state (R13). The peer treats the result like that of an
   * automatic rehearsal. `signal` cancels the rehearsal, unless the peer itself is waiting for the result.
   *
   * @throws InstarError `BadInput` if no upgrade can be tried now; `Stopped`, `DiskFull`, or the error of the upgrade
   */
  rehearse(version: number | undefined, signal: AbortSignal): Promise<RehearsalReport>

  /**
   * Removes unused bundles, states and files immediately. With `dryRun`, only lists them.
   *
   * @throws InstarError `BadInput` if a cleanup is not possible now, for example while the peer is replacing its host process
   */
  collectGarbage(options: { readonly dryRun: boolean }, signal: AbortSignal): Promise<GarbageReport>

  /**
   * Verifies trust documents as if a neighbour had sent them. Valid documents are stored and relayed (R19). Invalid documents are reported
   * in the result instead of causing an exception.
   */
  submit(submission: Submission): Promise<readonly DocumentVerdict[]>

  /**
   * Fetches missing trust documents from all connected peers now. Call it before you create or publish a proposal. Otherwise the proposal
   * may conflict with documents that this peer does not know yet. Returns one entry for each peer.
   */
  catchUp(signal: AbortSignal): Promise<readonly NeighbourHeads[]>

  /**
   * Accepts an admission certificate (§5). This peer stores and uses a certificate issued to itself. A certificate for another peer is
   * forwarded once that peer is connected.
   *
   * @throws InstarError `BadInput`, or `NotTrusted` for an invalid certificate
   */
  submitCertificate(bytes: Uint8Array): Promise<CertificateAnswer>

  /** Returns the trust documents of this peer. Tools create proposals from them. */
  trustDocuments(): Promise<TrustDocuments>

  /**
   * Returns the announcements of this peer and of other admitted peers, newest first. They can be copied to a peer that has no network
   * connection.
   */
  announcements(): Promise<readonly CarriedAnnouncement[]>

  /**
   * Handles announcements as if a neighbour had sent them (§13). Invalid announcements are reported in the result instead of causing an
   * exception.
   */
  hear(announcements: readonly CarriedAnnouncement[]): Promise<readonly DocumentVerdict[]>

  bundle(id: string): Promise<BundleState>

  /** Starts or continues the upload of a bundle. @throws InstarError `BundleInvalid` if the manifest does not match `id` */
  putManifest(id: string, manifest: Uint8Array): Promise<BundleState>

  /**
   * Uploads one file of a bundle. The manifest must be uploaded first. Each part of the file is verified when it arrives (R19). If the
   * whole bundle is already stored, the file is not read.
   *
   * @throws InstarError `BundleInvalid` if the file does not match the manifest
   */
  putFile(id: string, path: string, bytes: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<BundleState>

  /** Creates a ticket, with which another peer can join. It contains the network id, the hash of the trust root, and addresses. */
  ticket(): string

  /** Calls a service method at any peer on the operator's behalf. Follows the same retry rules as the client library (§12). */
  call(request: CallRequest, signal: AbortSignal): Promise<CallAnswer>

  /** Returns the methods of a version at a peer, and which of them that peer refuses (R8). @throws CallError */
  contract(request: ContractRequest, signal: AbortSignal): Promise<DescribedContract>

  metrics(): Promise<string>

  /** Returns the last lines of the peer's log, oldest first. */
  log(linesMax: number): Promise<readonly string[]>

  /** Begins the peer's shutdown. Must return before connections are closed, so that the caller gets an answer. */
  stop(): void

  /** Subscribes to events, including rate-limited status updates. Returns a function that unsubscribes. The listener must not throw. */
  subscribe(listener: (event: ControlEvent) => void): () => void
}

export interface PeerQuery {
  /** Returns only peers whose id comes after this text in alphabetical order. */
  readonly after?: string | undefined
  readonly limit: number
}

/** The result of a rehearsal. */
export type RehearsalReport = StateRehearsalReport & { readonly version: number }

/** The result of a cleanup. `later` lists data that will be removed automatically once it is old enough. */
export interface GarbageReport {
  readonly dryRun: boolean
  readonly removed: readonly Garbage[]
  readonly later: ReadonlyArray<Garbage & { readonly from: string }>
  readonly kept: readonly Garbage[]
  readonly failed: readonly Garbage[]
}

export interface Garbage {
  readonly kind: 'bundle' | 'state' | 'file'
  /** One of these: the id of a bundle, the version and date of an old state, a path within the data directory, or a number of files. */
  readonly name: string
  readonly bytes: number
  /** The human-readable reason, without a final full stop. */
  readonly because: string
}

export type HoldTarget = number | 'all'

export interface Submission {
  readonly documents: readonly Uint8Array[]
  readonly descriptor?: Uint8Array
}

/** A signed announcement, with its age (`ageMs`) as reported by the peer that passed it on (§13). */
export interface CarriedAnnouncement {
  readonly envelope: Uint8Array
  readonly ageMs: number
}

/** Whether a submitted document or announcement was accepted. Results are in submission order, except that a descriptor's result comes last. */
export interface DocumentVerdict {
  /**
   * A display name, such as `targets 3` or `descriptor of version 2`. An unreadable document is named by its position, such as `document
   * 1`.
   */
  readonly document: string
  readonly verdict: 'accept' | 'ignore' | 'reject'
  readonly code?: string | undefined
  readonly detail?: string | undefined
}

/** The versions and hashes of a connected peer's newest trust documents. */
export interface NeighbourHeads {
  readonly peer: string
  /** The newest document of each role, with the hash of its canonical body. Absent if the peer did not answer. */
  readonly heads?: Readonly<Record<string, { readonly version: number; readonly hash: string }>>
  readonly failure?: string
}

export interface TrustDocuments {
  /** All documents except descriptors, in verification order, starting with the root documents. */
  readonly documents: readonly Uint8Array[]
  /** The trusted descriptors of all versions, from version 1 on. */
  readonly descriptors: readonly Uint8Array[]
}

export interface CertificateAnswer {
  readonly peer: string
  readonly certificate: CertificateStatus
  /**
   * What happened to the certificate:
   *
   * - `kept`: it is for this peer, which now uses it.
   * - `handedOver`: it was sent to the peer that it admits.
   * - `waits`: it will be sent when that peer connects.
   */
  readonly outcome: 'kept' | 'handedOver' | 'waits'
}

export interface BundleState {
  readonly id: string
  readonly complete: boolean
  /** The paths of missing files. If this is empty and `complete` is false, the manifest is missing. */
  readonly missing: readonly string[]
}

export interface CallRequest {
  /** The peer to call. Default: any reachable peer of `class`, or this peer if `class` is absent too. */
  readonly peer?: string | undefined
  /** The class to call. Defaults to the class that the called peer runs. */
  readonly class?: string | undefined
  /** The version to call. Defaults to the version that this peer runs. */
  readonly version?: number | undefined
  readonly method: string
  readonly args: readonly Json[]
  readonly timeoutMs: number
}

export type ContractRequest = Omit<CallRequest, 'method' | 'args'>

export interface DescribedContract extends ServedContract {
  readonly peer: string
}

export interface CallAnswer {
  readonly result: Json
  readonly peer: string
  readonly version: number
  readonly durationMs: number
}
