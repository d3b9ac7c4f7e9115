import { encodeTicket, finite, parseTicket, classesAt, noClass } from '@instar/core'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { SignaturesNeeded } from '../exit-code.js'
import type { Io } from '../io.js'
import { addKeystoreOptions, type KeystoreOptions, keystoreFlags } from '../options/keystore.js'
import { collect, parseDuration, parseChannel } from '../options/values.js'
import { localClass } from '../signing/certificates.js'
import { admissionKeysOf, assertClassIsKnown } from '../trust/keystore.js'
import { readTrust } from '../trust/read-trust.js'

interface Options extends Omit<KeystoreOptions, 'keys'> {
  readonly keys?: string
  readonly channel?: string
  readonly class?: string
  readonly group?: readonly string[]
  readonly expires: number
  readonly memberFor?: number
}

export function addTicket(program: Command): void {
  const command = program
    .command('ticket')
    .description(
      'Prints a ticket for instar join. The ticket contains the network id and the addresses of this peer and, unless the network is private, of up to three others. With --keys, the ticket also contains an invitation that admits new peers. Keep such a ticket secret: its holder can start any number of admitted peers. These peers stay members after the ticket has expired. Revoking the invitation with instar member revoke <serial> excludes them all, unless you run instar member admit --all beforehand. Without --keys, the ticket is not secret. A ticket without an invitation is enough for peers that you admit later with instar member admit. For a client, use instar service token create --ticket.'
    )
    // INSTAR_KEYS must not turn a public ticket into a secret.
    .option('--keys <dir>', 'add an invitation, signed with the admission key in this keystore; has no default')
    .option(
      '--channel <name>',
      'the channel that new peers follow; their operators cannot choose another one',
      parseChannel
    )
    .option(
      '--class <name>',
      'the class that invited peers run, or "none" (default: the class of the local peer, or the only one)'
    )
    .option('--group <name>', 'a replica group that invited peers may join; may be repeated', collect)
    .duration('--expires <duration>', 'how long the ticket admits new peers; at most 90d', '30d')
    .option(
      '--member-for <duration>',
      'how long invited peers are members (default: until they are revoked)',
      parseDuration
    )
    .onlyWith('--keys', ['--class', '--group', '--expires', '--member-for', ...keystoreFlags])
    .examples(
      'instar ticket --data ./one --keys ./keys | instar join - --data ./two',
      'instar ticket --data ./one --keys ./keys --expires 1d'
    )
    .run(async (io, options: Options) => {
      const { keys } = options
      await withPeer(options, io, async client => {
        const ticket = encodeTicket({ ...parseTicket(await client.ticket()), channel: options.channel })
        if (keys === undefined) {
          io.result({ ticket }, () => ticket)
          return
        }
        const { invitation, serial, expiresMs } = await invite(client, ticket, { ...options, keys }, io)
        const whole = encodeTicket({ ...parseTicket(ticket), invitation })
        const expires = new Date(expiresMs).toISOString()
        io.err(
          `Keep this ticket secret: until ${expires}, anyone who has it can start peers that are admitted automatically. To revoke it: instar member revoke ${serial}`
        )
        io.result({ ticket: whole, serial, expires }, () => whole)
      })
    })
  addKeystoreOptions(command)
}

/** Signs an invitation for a ticket. The members that the ticket names are its witnesses. @throws InstarError BadInput, KeyNotAuthorized */
async function invite(client: ControlClient, ticket: string, options: Options & { readonly keys: string }, io: Io) {
  const { createInvitation } = await import('@instar/signer')
  const { group = [], memberFor: memberMs = Infinity } = options
  const status = await client.wholeStatus()
  const { addresses } = parseTicket(ticket)
  const named = status.peers.filter(({ peer, admitted }) => admitted && addresses.some(each => each.endsWith(peer)))
  const witnesses = [status, ...named].map(({ peer }) => peer)
  const { network, trusted, log } = await readTrust(client, io.now())
  const className = options.class ?? localClass(status, [...classesAt(log, log.length).keys()])
  if (className !== noClass) assertClassIsKnown(className, log)
  const { signers, threshold, ledger } = await admissionKeysOf(options, trusted.state, io)
  if (signers.length < threshold)
    throw new SignaturesNeeded(
      `An invitation needs signatures of ${threshold} admission keys, and this keystore has ${signers.length}: admit peers by name instead (instar member admit --out, instar proposal sign).`
    )
  const terms = { network, class: className, groups: group, nowMs: io.now(), lifeMs: options.expires }
  const { invitation, bearer } = await createInvitation({ ...terms, witnesses, memberMs }, signers)
  const { serial, expiresMs } = invitation
  await ledger.record({
    network,
    kind: 'invitation',
    serial,
    class: className,
    groups: [...group],
    expiresMs: finite(expiresMs + memberMs),
    atMs: io.now()
  })
  const document = Buffer.from(bearer.document).toString('base64')
  return { invitation: { document, secret: bearer.secret }, serial, expiresMs }
}
