import { noServiceClassName } from '@instar/core'
import { classesAtVersion, encodeTicket, finiteOrUndefined, parseTicket } from '@instar/formats'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { SignaturesNeededError } from '../exit-code.js'
import type { Io } from '../io.js'
import { addKeystoreOptions, type KeystoreCommandOptions, keystoreFlags } from '../options/keystore.js'
import { collectOptionValues, parseChannel, parseDuration } from '../options/values.js'
import { resolveDefaultClass } from '../signing/certificates.js'
import { assertClassIsKnown, loadAdmissionKeys } from '../trust/keystore.js'
import { fetchVerifiedTrust } from '../trust/fetch-trust.js'

interface InviteOptions extends KeystoreCommandOptions {
  readonly channel?: string
  readonly class?: string
  readonly group?: readonly string[]
  readonly expires: number
  readonly memberFor?: number
}

/** The options that only an invitation has, besides `--keys`. */
const invitationFlags = ['--class', '--group', '--expires', '--member-for', ...keystoreFlags]

export function addInvite(program: CliCommand): void {
  const command = program
    .command('invite')
    .description(
      'Prints an invitation for instar join. A peer that joins with the invitation becomes a member. Keep the invitation secret: its holder can add any number of members until it expires, and they stay members afterwards. To revoke the invitation, run instar member revoke <serial>. That also revokes all peers that have joined with it, unless you run instar member admit --all beforehand. The invitation includes the network id and the addresses that instar ticket prints. For a client, use instar service token create --ticket.'
    )
    .keysOption('the keystore with an admission key')
  addInvitationOptions(command)
    .examples(
      'instar invite --data ./one --keys ./keys | instar join - --data ./two',
      'instar invite --expires 1d > invitation.txt'
    )
    .run((io, options: InviteOptions) => printInvitation(io, options, 'invitation'))
}

export function addTicketCommand(program: CliCommand): void {
  const command = program
    .command('ticket')
    .description(
      'Prints a ticket, which contains the network id and the addresses of this peer and, unless the network is private, of up to three others. A ticket is not secret, and admits no peer. Use it for instar release --ticket, or for instar join if the peer is already a member or you will admit it with instar member admit. To let new peers join as members, use instar invite. For a client, use instar service token create --ticket.'
    )
    // Older scripts get an invitation with this option. It has no default, because INSTAR_KEYS must not turn a ticket into a secret.
    .option('--keys <dir>', 'print an invitation, as instar invite does')
  addInvitationOptions(command)
    .examples('instar ticket --data ./one')
    .run(async (io, options: Omit<InviteOptions, 'keys'> & { readonly keys?: string }) => {
      const { keys } = options
      if (keys !== undefined) {
        io.err('Note: with --keys, this command prints a secret invitation. Use instar invite for that.')
        return printInvitation(io, { ...options, keys }, 'ticket')
      }
      command.refuseOptions(invitationFlags, 'on a ticket, only on an invitation (see instar invite)')
      const ticket = await withControlClient(options, io, client => readTicket(client, options.channel))
      io.result({ ticket }, () => ticket)
    })
  for (const option of command.options) option.hideHelp(['--keys', ...invitationFlags].includes(option.long ?? ''))
}

function addInvitationOptions(command: CliCommand): CliCommand {
  command
    .option(
      '--channel <name>',
      'the channel that new peers follow; their operators cannot choose another one',
      parseChannel
    )
    .option(
      '--class <name>',
      'the class that invited peers run, or "none" (default: the class of the local peer, or the only one)'
    )
    .option('--group <name>', 'a replica group that invited peers may join; may be repeated', collectOptionValues)
    .durationOption('--expires <duration>', 'how long the invitation admits new peers; at most 90d', '30d')
    .option(
      '--member-for <duration>',
      'how long invited peers are members (default: until they are revoked)',
      parseDuration
    )
  return addKeystoreOptions(command)
}

async function readTicket(client: ControlClient, channel: string | undefined): Promise<string> {
  return encodeTicket({ ...parseTicket(await client.ticket()), channel })
}

/** @param jsonField the field of the JSON output that holds the invitation */
async function printInvitation(io: Io, options: InviteOptions, jsonField: 'invitation' | 'ticket'): Promise<void> {
  await withControlClient(options, io, async client => {
    const ticket = await readTicket(client, options.channel)
    const { invitation, serial, expiresMs } = await signInvitation(client, ticket, options, io)
    const whole = encodeTicket({ ...parseTicket(ticket), invitation })
    const expires = new Date(expiresMs).toISOString()
    io.err(
      `Keep this invitation secret: until ${expires}, anyone who has it can add members to the network. To revoke it: instar member revoke ${serial}`
    )
    io.result({ [jsonField]: whole, serial, expires }, () => whole)
  })
}

/**
 * Signs an invitation. The members whose addresses are in the ticket become its witnesses.
 * @throws InstarError BadInput, KeyNotAuthorized
 */
async function signInvitation(client: ControlClient, ticket: string, options: InviteOptions, io: Io) {
  const { createInvitation } = await import('@instar/signer/internal')
  const { group = [], memberFor: memberMs = Infinity } = options
  const status = await client.wholeStatus()
  const { addresses } = parseTicket(ticket)
  const named = status.peers.filter(({ peer, admitted }) => admitted && addresses.some(each => each.endsWith(peer)))
  const witnesses = [status, ...named].map(({ peer }) => peer)
  const { network, trusted, log } = await fetchVerifiedTrust(client, io.now())
  const className = options.class ?? resolveDefaultClass(status, [...classesAtVersion(log, log.length).keys()])
  if (className !== noServiceClassName) assertClassIsKnown(className, log)
  const { signers, threshold, ledger } = await loadAdmissionKeys(options, trusted.state, io)
  if (signers.length < threshold)
    throw new SignaturesNeededError(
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
    expiresMs: finiteOrUndefined(expiresMs + memberMs),
    atMs: io.now()
  })
  const document = Buffer.from(bearer.document).toString('base64')
  return { invitation: { document, secret: bearer.secret }, serial, expiresMs }
}
