import { hostname } from 'node:os'
import { basename } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { noServiceClassName } from '@instar/core'
import {
  defaultTiming,
  InstarError,
  type Labels,
  omitUndefined,
  parseTicket,
  type Ticket,
  type TicketInvitation,
  type Timing,
  toPeerName,
  validateLabels,
  validatePeerName
} from '@instar/formats'
import { dataPaths } from '@instar/disk'
import {
  assertValidHttpSettings,
  assertValidTcpSettings,
  parseListenAddress,
  type HttpSettings,
  type TcpSettings
} from '@instar/gateway/control'
import { type CallQueueLimits, defaultCallQueueLimits } from '@instar/host'
import { assertUsableAddresses, isValidBootstrapAddress, type OnlineKeysOptions } from '@instar/network'
import { parseInvitation } from '@instar/signer/internal'
import type { Logger } from 'pino'
import { type DriverOptions, findProgramDriver } from '../../plugins.js'
import { loadDeliveredInstarRelease } from '../../storage/launcher-files.js'
import {
  applyPeerSettings,
  assertPreviousReleaseSupportsSettings,
  readStoredConfig,
  writeStoredConfig,
  type StoredConfig
} from './stored-config.js'

/**
 * The options for starting a peer. Most are saved in `config.json`. An omitted option keeps its saved value, if any, or uses its default.
 */
export interface PeerOptions extends DriverOptions {
  /** The directory for all data of the peer. It is created if needed. Only one process at a time can use it. */
  readonly dataDirectory: string
  /** The multiaddrs to listen on. Default: a free port on all interfaces. */
  readonly listen?: readonly string[]
  /** Further multiaddrs at which others can reach this peer, for example the address of a forwarded port. Default: none. */
  readonly announce?: readonly string[]
  /** Changes to fields of `config.json`, such as `upnp=true` or `relay.mbits=10`. They apply after the other options. */
  readonly settings?: readonly string[]
  /**
   * Makes this an author's temporary peer, which runs no service. `pass` returns the signed credential that admits this peer, or undefined
   * until it is signed.
   */
  readonly visitor?: { readonly pass: () => string | undefined }
  /**
   * The invitation or ticket to join with. It identifies the network and lists addresses of its peers. Needed when the peer starts for the
   * first time, unless this peer created the network.
   */
  readonly ticket?: string
  /** The class that the peer runs, or `none` for a member without a service. It can be left out if the network has only one class. */
  readonly className?: string
  readonly groups?: readonly string[]
  /** The name under which operators see this peer. Default: the name of the data directory, or of the machine. */
  readonly name?: string
  /** Labels that schedules can read, for example `{ region: 'eu' }`. They replace any previously saved labels. */
  readonly labels?: Labels
  /** Online keys with which this peer renews trust documents (§5). Pass them at each start, because they are never stored. */
  readonly onlineKeys?: OnlineKeysOptions
  /** Whether this peer may run programs, which needs their driver in `drivers`. The setting is saved. */
  readonly allowPrograms?: boolean
  /** Whether anyone may call this peer without a credential, over libp2p and HTTP. The setting is saved. */
  readonly public?: boolean
  /** The HTTP listener for callers of the service. `false` switches it off. Default: false. */
  readonly http?: HttpSettings | false
  /** The TCP listener for callers of a program. `false` switches it off. Default: false. */
  readonly tcp?: TcpSettings | false
  /** The logger. By default, JSON lines are written to the file `log` in the data directory. */
  readonly log?: Logger
  /** Gets each JSON line that the default logger writes. */
  readonly onLog?: (line: string) => void
  /** Overrides for the default timeouts and intervals; see `Timing`. */
  readonly timing?: Partial<Timing>
  /**
   * Which release of Instar this process runs. `installed` is the release that the operator has installed. `current` is a committed update,
   * and `candidate` is an update on trial. The `instar` command sets this option, because that command can restart the peer with another
   * release. Without this option, the peer installs no updates.
   */
  readonly runsAs?: 'installed' | 'current' | 'candidate'
  /** For tests: kills the process at a chosen moment; see `parseFaults`. Default: the environment variable INSTAR_FAULTS. */
  readonly faults?: string
}

const knownOptions: Record<keyof PeerOptions, true> = {
  dataDirectory: true,
  drivers: true,
  listen: true,
  announce: true,
  settings: true,
  visitor: true,
  ticket: true,
  className: true,
  groups: true,
  name: true,
  labels: true,
  onlineKeys: true,
  allowPrograms: true,
  public: true,
  http: true,
  tcp: true,
  log: true,
  onLog: true,
  timing: true,
  runsAs: true,
  faults: true
}

/** Refuses an option that the peer would ignore, and an entry of `drivers` that is no driver. @throws InstarError BadInput */
export function assertKnownOptions(options: Partial<PeerOptions> = {}): void {
  const unknown = Object.keys(omitUndefined(options)).find(name => !Object.hasOwn(knownOptions, name))
  if (unknown !== undefined)
    throw new InstarError(
      'BadInput',
      `createPeer has no option ${unknown}: remove it, or use one of ${Object.keys(knownOptions).join(', ')}.`
    )
  if (typeof options.dataDirectory !== 'string' || options.dataDirectory === '')
    throw new InstarError(
      'BadInput',
      "createPeer needs the option dataDirectory: give it the path of the peer's folder."
    )
  findProgramDriver(options)
}

/** The complete configuration of a peer. It combines the options, `config.json` and the defaults. */
export type PeerConfiguration = Readonly<Awaited<ReturnType<typeof resolvePeerConfig>>>

const defaultListenAddresses = ['/ip4/0.0.0.0/tcp/0']

/**
 * Combines the options of this start with `config.json`. Writes nothing, so that a start with invalid options changes no files.
 *
 * @param seed - the id of the network that was created in this data directory, if there is one
 * @throws InstarError BadConfig if `config.json` is invalid; BadTicket; WrongNetwork if the directory belongs to another network; BadInput
 *   if a setting is invalid or the network is unknown
 */
export async function resolvePeerConfig(options: PeerOptions, seed: string | undefined) {
  const { config: path, candidate } = dataPaths(options.dataDirectory)
  const warnings = new Set<string>()
  const warn = (warning: string): void => void warnings.add(warning)
  const stored = await readStoredConfig(path, warn)
  const ticket = options.ticket === undefined ? undefined : parseTicket(options.ticket)
  const known = stored?.network ?? seed
  if (known !== undefined && ticket !== undefined && known !== ticket.network) {
    throw new InstarError(
      'WrongNetwork',
      `The data directory ${options.dataDirectory} belongs to network ${known.slice(0, 16)}…, but the invitation or ticket belongs to ${ticket.network.slice(0, 16)}…: use another directory for another network.`,
      { detail: { stored: known, asked: ticket.network } }
    )
  }
  const network = known ?? ticket?.network
  if (network === undefined) {
    throw new InstarError(
      'BadInput',
      `${options.dataDirectory} holds no peer yet: join a network with \`instar join\`, or create one with \`instar network create\`.`
    )
  }
  const invited = ticket?.invitation === undefined ? undefined : readInvitation(ticket.invitation, network)
  const invitedTo = invited?.terms.class
  if (options.className !== undefined && invitedTo !== undefined && options.className !== invitedTo)
    throw new InstarError(
      'BadTicket',
      `The invitation is for class ${invitedTo}, not for ${options.className}: ask for another invitation (instar invite --class ${options.className}).`
    )
  const className = options.className ?? stored?.className ?? invitedTo
  const { name, labels } = resolveNameAndLabels(options, stored)
  const invitedBy = selectBootstrapAddresses(ticket)
  const previous = options.runsAs === 'candidate' ? (await loadDeliveredInstarRelease(candidate))?.previous : undefined
  const given = omitUndefined({
    ...withOptions(stored ?? {}, options),
    ...({ format: 1, network, className } as const),
    channel: ticket?.channel ?? stored?.channel,
    groups: [...(options.groups ?? stored?.groups ?? invited?.terms.groups ?? [])],
    labels: Object.keys(labels).length === 0 ? undefined : labels,
    bootstrap: invitedBy.length > 0 ? [] : stored?.bootstrap
  })
  const set = applyPeerSettings(given, options.settings ?? [], warn)
  const next = { ...set, bootstrap: [...(set.bootstrap ?? []), ...invitedBy] }
  const chosen = next.policy?.channel
  if (next.channel !== undefined && chosen !== stored?.policy?.channel && (chosen ?? next.channel) !== next.channel)
    throw createChannelFixedByTicketError(next.channel)
  const { listen = defaultListenAddresses, announce = [], bootstrap } = next
  for (const use of ['listen', 'announce', 'bootstrap'] as const) assertUsableAddresses(use, next[use] ?? [])
  if (next.http !== undefined) assertValidHttpSettings(next.http)
  if (next.tcp !== undefined) assertValidTcpSettings(next.tcp)
  if (className === noServiceClassName) assertNoServiceOptions(next)
  assertPreviousReleaseSupportsSettings(previous, next)
  return {
    /** Stores the configuration for the next start. */
    async save() {
      // The file may be read-only. So write it only if something has changed.
      if (!isDeepStrictEqual(next, stored)) await writeStoredConfig(path, next)
    },
    /** One warning for each obsolete setting in the options or in `config.json`. */
    warnings: [...warnings],
    network,
    className: next.className,
    /** The channel that the peer's ticket prescribes. The operator cannot choose another one. */
    fixedChannel: next.channel,
    /** The class that was requested for this start of the peer, by the options or by the invitation. */
    askedClass: options.className ?? invitedTo ?? (next.className === className ? undefined : next.className),
    groups: next.groups ?? [],
    name,
    labels,
    listen,
    announce,
    bootstrap,
    relay: next.relay ?? {},
    upnp: next.upnp ?? false,
    mdns: next.mdns ?? false,
    /** The invitation from the ticket, which the peer uses to create its own certificate (§5). The invitation itself is never stored. */
    invitation: invited?.bearer,
    policy: next.policy ?? {},
    dev: next.dev,
    archive: next.archive ?? false,
    replay: next.replay ?? true,
    shareOutput: next.shareOutput ?? false,
    selfUpdate: next.selfUpdate === true && options.runsAs !== undefined,
    bundleMbits: next.bundleMbits ?? {},
    isVisitor: options.visitor !== undefined,
    sandbox: options.visitor === undefined ? next.sandbox : false,
    programLimits: next.programLimits ?? {},
    allowPrograms: next.allowPrograms ?? false,
    metrics: next.metrics === undefined ? undefined : parseListenAddress(next.metrics),
    notify: next.notify,
    public: next.public ?? false,
    http:
      next.public === true && next.http !== undefined && next.http.requireToken !== true
        ? { ...next.http, public: true }
        : next.http,
    tcp: next.tcp,
    queue: Object.freeze({ ...defaultCallQueueLimits, ...(next.queue as Partial<CallQueueLimits>) }),
    timing: Object.freeze({ ...defaultTiming, ...(next.timing as Partial<Timing>), ...options.timing })
  }
}

/** Throws if a peer that runs no service is configured with an option that needs a service, such as `--http`. @throws InstarError BadInput */
function assertNoServiceOptions({ http, tcp, groups = [] }: StoredConfig): void {
  const [option] = Object.keys(omitUndefined({ '--http': http, '--tcp': tcp, '--group': groups[0] }))
  if (option !== undefined)
    throw new InstarError(
      'BadInput',
      `A peer with --class ${noServiceClassName} has no service, so leave out ${option}.`
    )
}

/** Creates the error for an operator who chooses a channel, although the peer's ticket prescribes one. */
export function createChannelFixedByTicketError(channel: string): InstarError {
  return new InstarError(
    'BadInput',
    `This peer has joined with an invitation or ticket that fixes its channel to ${channel}: ask for one with another channel, and run instar join with it.`
  )
}

/**
 * Removes the saved options that allow calls without a token, and returns their command-line flags, such as `--public`.
 * @throws InstarError BadConfig
 */
export async function disablePublicAccess(path: string): Promise<string[]> {
  const { public: isPublic, http, tcp, ...others } = (await readStoredConfig(path)) ?? {}
  const options = { '--public': isPublic, '--http-public': http?.public, '--tcp-public': tcp?.public }
  const closed = Object.entries(options).flatMap(([name, isOn]) => (isOn === true ? name : []))
  if (closed.length > 0)
    await writeStoredConfig(path, {
      ...others,
      // A TCP listener cannot require a token, so it cannot be made private. Remove a public TCP listener entirely.
      ...omitUndefined({ http: http && { ...http, public: undefined }, tcp: tcp?.public === true ? undefined : tcp })
    })
  return closed
}

/**
 * Returns the stored configuration after applying the options that simply replace a field. Other options are not applied. The field of a
 * listener that is switched off becomes undefined.
 */
function withOptions(stored: StoredConfig, options: PeerOptions): StoredConfig {
  const { listen = stored.listen ?? defaultListenAddresses, announce = stored.announce ?? [] } = options
  const { http = stored.http ?? false, tcp = stored.tcp ?? false } = options
  return {
    ...stored,
    ...omitUndefined({ name: options.name, allowPrograms: options.allowPrograms, public: options.public }),
    listen: [...listen],
    announce: announce.length === 0 ? undefined : [...announce],
    // If the operator passes a new HTTP address, keep the listener's other stored settings, except `public`. The operator must pass `public` again.
    http: http === false ? undefined : { ...omitUndefined({ ...stored.http, public: undefined }), ...http },
    tcp: tcp === false ? undefined : tcp
  }
}

/** Returns those addresses in a ticket whose format this release of Instar can connect to. @throws InstarError BadTicket */
function selectBootstrapAddresses(ticket: Ticket | undefined): readonly string[] {
  const invitedBy = ticket?.addresses.filter(isValidBootstrapAddress) ?? []
  if (ticket !== undefined && ticket.addresses.length > 0 && invitedBy.length === 0)
    throw new InstarError(
      'BadTicket',
      'The invitation or ticket names no address that this release can connect to: make a new one at another peer, or install the release of the peer that made it.'
    )
  return invitedBy
}

/** Decodes and verifies the invitation in a ticket. @throws InstarError BadTicket */
function readInvitation({ document, secret }: TicketInvitation, network: string) {
  const bearer = { document: new Uint8Array(Buffer.from(document, 'base64')), secret }
  const terms = parseInvitation(bearer.document, network)
  if (terms.verdict === 'accept') return { terms: terms.value, bearer }
  throw new InstarError('BadTicket', `The invitation is not valid: ${terms.detail}. Ask for a new one (instar invite).`)
}

function resolveNameAndLabels(
  options: PeerOptions,
  stored: StoredConfig | undefined
): { name: string; labels: Labels } {
  const folder = toPeerName(basename(options.dataDirectory))
  // The default name comes from the data directory. Many machines call that directory `instar` or `data`, so use the machine's host name in
  // those cases.
  const standard = folder === 'instar' || folder === 'data' ? toPeerName(hostname().replace(/\..*/, '')) : folder
  const { name = stored?.name ?? standard, labels = stored?.labels ?? {} } = options
  const nameProblem = validatePeerName(name)
  if (nameProblem !== undefined)
    throw new InstarError(options.name === undefined ? 'BadConfig' : 'BadInput', nameProblem)
  const problem = validateLabels(labels)
  if (problem === undefined) return { name, labels }
  throw new InstarError(
    options.labels === undefined ? 'BadConfig' : 'BadInput',
    `The labels of the peer are wrong: ${problem}`
  )
}
