// The local program reaches each endpoint of each member at a loopback address. Programs may store these addresses and send them to each
// other, so all peers must use the same ones. Each address is therefore a hash of the member's id and the endpoint's name, which needs no
// coordination.
//
// Two peers of one network on one machine cannot both listen at these addresses. So the first peer claims them by listening at one extra
// address, which acts as a lock. The other peers add their own id to the hash. If an address is in use when it is first assigned, the peer
// hashes again. A file records every assigned address, so that an address never changes or moves to another member.

import { hash } from 'node:crypto'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, type Server, type Socket } from 'node:net'
import { setImmediate } from 'node:timers/promises'
import { errorCodeOf, ignoreMissingFile, InstarError, maybeParseJson, messageOf, shortenPeerId } from '@instar/formats'
import { fileDescriptorsMax, replaceFileAtomically, translateDiskErrors } from '@instar/disk'
import type { Logger } from 'pino'
import * as z from 'zod'
import { formatListenAddress, parseListenAddress, type ListenAddress } from '../http/listen-address.js'

/** One endpoint of one member. */
export interface MemberEndpoint {
  readonly peer: string
  readonly endpoint: string
}

export interface MemberLoopbackListenersInit {
  /** The file that records all addresses that were ever assigned. */
  readonly path: string
  readonly network: string
  readonly self: string
  /** Receives each new connection, with its socket paused. */
  readonly onConnection: (to: MemberEndpoint, socket: Socket) => void
  readonly log: Pick<Logger, 'warn'>
  /** Whether all of 127.0.0.0/8 is loopback. Default: only on Linux. */
  readonly hasManyHosts?: boolean
  /** The limit of open files. Default: that of this process. */
  readonly openFilesMax?: number
}

const fileSchema = z.strictObject({
  /**
   * Whether this peer uses the standard loopback addresses, which all members derive alike. False if another peer on this machine has
   * claimed them.
   */
  isShared: z.boolean(),
  addresses: z.record(z.string(), z.string().regex(/^127(\.\d{1,3}){3}:\d{1,5}$/))
})
type AssignedAddresses = z.infer<typeof fileSchema>

const attemptsMax = 100
const listenBatchSize = 200
/** The share of the open-file limit that member addresses may use. The rest remains for the peer's connections and its store. */
const openFilesShare = 0.75
const socketOptions = { allowHalfOpen: true, noDelay: true, pauseOnConnect: true }

/** Listens at the loopback addresses through which the local program reaches other members. Its methods must not be called concurrently. */
export class MemberLoopbackListeners {
  readonly #init: MemberLoopbackListenersInit
  readonly #open = new Map<string, { readonly server: Server; readonly at: ListenAddress }>()
  #assigned: AssignedAddresses | undefined
  #claim: Server | undefined

  constructor(init: MemberLoopbackListenersInit) {
    this.#init = init
  }

  /** Returns the addresses at which the peer listens now. */
  listAddresses(): ListenAddress[] {
    return Array.from(this.#open.values(), each => each.at)
  }

  /** Returns `host:port`, or undefined if the address is not open. */
  findAddress(to: MemberEndpoint): string | undefined {
    const at = this.#open.get(keyOf(to))?.at
    return at && formatListenAddress(at)
  }

  /**
   * Opens the wanted addresses, and closes all others. If one address cannot be opened, the remaining ones are still opened.
   * @param filesEach - how many open files each address costs the peer
   * @throws InstarError ProcessNotStarted, DiskFull
   */
  async reconcile(wanted: readonly MemberEndpoint[], filesEach = 1): Promise<void> {
    const keys = new Set(wanted.map(keyOf))
    for (const [key, { server }] of this.#open) if (!keys.has(key) && this.#open.delete(key)) server.close()
    const missing = wanted.filter(each => !this.#open.has(keyOf(each)))
    if (missing.length === 0) return
    const before = (this.#assigned ??= await this.#load())
    const assigned = { ...before, addresses: { ...before.addresses } }
    const failures: unknown[] = []
    const taken = new Set(Object.values(assigned.addresses))
    const filesMax = this.#init.openFilesMax ?? fileDescriptorsMax()
    const capacity = Math.max(0, Math.floor((filesMax * openFilesShare) / filesEach) - this.#open.size)
    if (missing.length > capacity) failures.push(createFileLimitError(wanted.length, filesEach, filesMax))
    for (const [index, to] of missing.slice(0, capacity).entries()) {
      // Yield to the event loop after each batch. `listen` does not yield, so calls would otherwise wait until all addresses are open.
      if (index > 0 && index % listenBatchSize === 0) await setImmediate()
      await this.#listenFor(to, assigned, taken).catch((thrown: unknown) => failures.push(thrown))
    }
    try {
      if (missing.some(each => assigned.addresses[keyOf(each)] !== before.addresses[keyOf(each)]))
        await this.#store(assigned)
    } catch (thrown) {
      // Close the new addresses again. A program must not be given an address that the peer has failed to persist.
      const unstored = new Set(missing)
      await this.reconcile(wanted.filter(each => !unstored.has(each)))
      throw thrown
    }
    if (failures.length > 0) throw failures[0]
  }

  /** Stops listening at all addresses. Established connections stay open. */
  async stop(): Promise<void> {
    await this.reconcile([])
    this.#claim?.close()
  }

  async #load(): Promise<AssignedAddresses> {
    const { path, network, log, hasManyHosts = process.platform === 'linux' } = this.#init
    const text = await translateDiskErrors(path, () => readFile(path, 'utf8').catch(ignoreMissingFile))
    const stored = text === undefined ? undefined : fileSchema.safeParse(maybeParseJson(text))
    if (stored?.success === false)
      throw new InstarError(
        'ProcessNotStarted',
        `${path} does not list the members' addresses: restore the file, or delete it to get new addresses.`
      )
    if (stored?.data.isShared === false) return stored.data
    const claim = createServer(socket => socket.destroy())
    const at = deriveAddress(network, true)
    const listenError = hasManyHosts ? await tryListen(claim, at) : 'only Linux has enough loopback addresses'
    if (listenError === undefined) this.#claim = claim
    else if (stored !== undefined || (hasManyHosts && !isAddressInUse(listenError)))
      throw this.#createListenError('the members', listenError)
    else
      log.warn(
        `the members' addresses at this peer differ from those at other members, because ${hasManyHosts ? `another peer of the network or another server has ${formatListenAddress(at)}` : messageOf(listenError)}`
      )
    return stored?.data ?? { isShared: listenError === undefined, addresses: {} }
  }

  async #listenFor(to: MemberEndpoint, { isShared, addresses }: AssignedAddresses, taken: Set<string>): Promise<void> {
    const { network, self, log, onConnection, hasManyHosts = process.platform === 'linux' } = this.#init
    const key = keyOf(to)
    const known = addresses[key]
    const server = createServer(socketOptions, socket => onConnection(to, socket))
    const what = `the endpoint ${to.endpoint} of ${shortenPeerId(to.peer)}`
    for (let attempt = 0; ; attempt++) {
      const seed = `${network} ${key} ${isShared ? '' : self} ${attempt}`
      const at = known === undefined ? deriveAddress(seed, hasManyHosts) : parseListenAddress(known)
      const text = formatListenAddress(at)
      if (known === undefined && taken.has(text)) {
        if (attempt < attemptsMax) continue
        throw new InstarError(
          'ProcessNotStarted',
          `The peer has no free port for ${what}: run it on Linux, which has more loopback addresses.`
        )
      }
      const listenError = await tryListen(server, at)
      if (listenError === undefined) {
        if (isShared && attempt > 0) log.warn(`the usual address of ${what} is taken, so this peer uses ${text}`)
        addresses[key] = text
        taken.add(text)
        return void this.#open.set(key, { server, at })
      }
      if (known !== undefined || !isAddressInUse(listenError) || attempt >= attemptsMax)
        throw this.#createListenError(what, listenError)
    }
  }

  #createListenError(what: string, cause: unknown): InstarError {
    const remedy = isAddressInUse(cause)
      ? `Stop the process that has it. If that is another peer on this machine, stop this peer instead, and delete ${this.#init.path} to get new addresses`
      : 'The peer tries again'
    const message = `The peer cannot open the address of ${what}: ${messageOf(cause)}. ${remedy}.`
    return new InstarError('ProcessNotStarted', message, { cause })
  }

  async #store(assigned: AssignedAddresses): Promise<void> {
    const { path } = this.#init
    await translateDiskErrors(path, () =>
      replaceFileAtomically(path, Buffer.from(`${JSON.stringify(assigned)}\n`), 0o600)
    )
    this.#assigned = assigned
  }
}

function createFileLimitError(addressCount: number, filesEach: number, filesMax: number): InstarError {
  const needed = Math.ceil((addressCount * filesEach) / openFilesShare)
  return new InstarError(
    'ProcessNotStarted',
    `The peer cannot open ${addressCount} addresses of members, because it may have only ${filesMax} open files: raise that limit to at least ${needed}, with \`ulimit -n\` or LimitNOFILE, and restart the peer.`
  )
}

function keyOf({ peer, endpoint }: MemberEndpoint): string {
  return `${peer} ${endpoint}`
}

/**
 * Derives one of four billion loopback addresses (IP address and port) from a seed. The IP addresses avoid 127.0.0.0/16, which operating
 * systems use themselves. The ports lie above Linux's ephemeral range, because hardly any server listens there. If only 127.0.0.1 is
 * available, the ports instead lie below the range that programs use.
 *
 * Never change this function, because all peers must derive the same addresses.
 */
function deriveAddress(seed: string, hasManyHosts: boolean): ListenAddress {
  const bytes = hash('sha256', seed, 'buffer')
  if (!hasManyHosts) return { host: '127.0.0.1', port: 10_000 + (bytes.readUInt32BE() % 10_000) }
  const [a = 0, b = 0, c = 0, d = 0] = bytes
  return { host: `127.${1 + (a % 254)}.${b}.${1 + (c % 254)}`, port: 63_000 + d }
}

/** Starts listening. Returns the error, or undefined on success. */
function tryListen(server: Server, at: ListenAddress): Promise<unknown> {
  return once(server.listen(at), 'listening').then(
    // Ignore later errors. They affect single connections, whose callers notice the failure.
    () => void server.on('error', () => undefined),
    (thrown: unknown) => thrown
  )
}

function isAddressInUse(thrown: unknown): boolean {
  return errorCodeOf(thrown) === 'EADDRINUSE'
}
