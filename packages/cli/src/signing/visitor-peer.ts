import { rmSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { encodeTicket, formatDuration, InstarError, parseTicket } from '@instar/formats'
import { createTemporaryFolder } from '@instar/node/control'
import type { Keystore, TrustState } from '@instar/signer/internal'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { interruptedExitCode } from '../exit-code.js'
import type { Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import type { KeystoreCommandOptions } from '../options/keystore.js'
import { findSignersByKeyId, withOpenedKeystore, type OpenedKeystore } from '../trust/keystore.js'
import { fetchTrustState } from '../trust/fetch-trust.js'

export interface TicketOptions {
  readonly ticket?: string
}

/**
 * Marks a command that runs with a temporary peer. Only {@link runWithLocalOrVisitorPeer} sets `isVisitor`. The presence of `ticket`
 * cannot replace this flag, because `--ticket` has another meaning in other commands.
 */
export interface VisitorPeerOptions {
  /** Set if the command runs with a visitor, whose documents and bundles are deleted when the command ends. */
  readonly isVisitor?: true
}

export function addTicketOption(command: CliCommand): CliCommand {
  return command
    .option(
      '--ticket <ticket>',
      'work without a local peer, for example in CI: reach the network of this ticket (see instar ticket)'
    )
    .notWith('--ticket', ['--data'])
}

/**
 * Opens the keystore, and runs an operation against the local peer. With `--ticket`, the operation runs against a visitor instead: a
 * temporary peer inside this process. A visitor runs no service and announces nothing, so the network never records it as a member.
 *
 * @throws InstarError BadTicket, Unreachable, KeyNotAuthorized
 */
export async function runWithLocalOrVisitorPeer<Options extends KeystoreCommandOptions & TicketOptions>(
  given: Options,
  io: Io,
  operation: (options: Options & VisitorPeerOptions & OpenedKeystore) => Promise<void>
): Promise<void> {
  if (given.ticket === undefined) return operation(await withOpenedKeystore(given, io))
  const { invitation, token, ...ticket } = parseTicket(given.ticket)
  if (invitation !== undefined || token !== undefined)
    io.err(
      'Warning: the value of --ticket contains a secret, and other users of this machine can read command lines. The public output of instar ticket is enough.'
    )
  const [{ createPeer }, { isPrivateNetwork }] = await Promise.all([
    import('@instar/node'),
    import('@instar/signer/internal')
  ])
  const options = { ...given, isVisitor: true as const, data: createTemporaryFolder('instar-visit-') }
  const remove = (): void => rmSync(options.data, { recursive: true, force: true, maxRetries: 3 })
  const release = io.onInterrupt(() => {
    remove()
    io.exit(interruptedExitCode)
  })
  let pass: string | undefined
  try {
    const peer = await createPeer({
      dataDirectory: options.data,
      ticket: encodeTicket(ticket),
      name: 'visitor',
      listen: ['/ip4/127.0.0.1/tcp/0'],
      settings: ['relay=false'],
      visitor: { pass: () => pass }
    })
    try {
      await peer.start()
      // A private network reveals its members to a visitor only if the visitor has a pass signed by an author's key. This visitor has no
      // pass yet. So in a private network, wait only for the trust documents, and not for a member.
      const trusted = await waitForMemberConnection(options, io, isPrivateNetwork)
      const opened = await withOpenedKeystore(options, io)
      pass = await createVisitorPass(peer.peerId, trusted, opened.keystore)
      // Sync again, because members send a program's descriptors to a visitor only once it has a signed pass.
      await withControlClient(options, io, client => client.catchUp())
      if (isPrivateNetwork(trusted)) await waitForMemberConnection(options, io)
      await operation(opened)
    } finally {
      await Promise.all([peer.stop(), peer.stopped])
    }
  } finally {
    release()
    remove()
  }
}

/** Waits until a member is connected, or until `isEnough` accepts the trust documents received so far. Returns the trust state. */
async function waitForMemberConnection(
  options: PeerCommandOptions,
  io: Io,
  isEnough?: (trusted: TrustState) => boolean
): Promise<TrustState> {
  for (const endMs = performance.now() + options.timeout; performance.now() < endMs;) {
    const trusted = await withControlClient(options, io, async client => {
      if (!(await client.wholeStatus()).peers.some(each => each.admitted && each.connected)) {
        const known = await fetchTrustState(client)
        return isEnough?.(known) === true ? known : undefined
      }
      await client.catchUp()
      return fetchTrustState(client)
    })
    if (trusted !== undefined) return trusted
    await pause(100)
  }
  throw new InstarError(
    'Unreachable',
    `No member at the ticket's addresses responded within ${formatDuration(options.timeout)}: check that one is running, or get a new ticket with instar ticket.`
  )
}

async function createVisitorPass(peer: string, trusted: TrustState, keystore: Keystore): Promise<string> {
  const { authorizedKeyIds, createAuthorPass } = await import('@instar/signer/internal')
  const [signer] = findSignersByKeyId(authorizedKeyIds(trusted, 'targets'), keystore)
  if (signer !== undefined) return createAuthorPass(signer, trusted.network, peer)
  throw new InstarError(
    'KeyNotAuthorized',
    `${keystore.directory} has no targets key of the ticket's network: correct --keys.`
  )
}
