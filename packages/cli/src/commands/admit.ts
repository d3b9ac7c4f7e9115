import { durationWords, InstarError, shortPeer } from '@instar/core'
import { Option } from 'commander'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { addDryRunOption, type WriteOptions } from '../options/global.js'
import { addKeystoreOptions, type KeystoreOptions } from '../options/keystore.js'
import { collect } from '../options/values.js'
import { resolveForSigning } from '../control/resolve-peer.js'
import { dueAdmittees, namedAdmittees, type Admittee } from '../signing/admittees.js'
import { admittanceWords, issueToFiles, issueToPeers } from '../signing/certificates.js'
import { askToSign } from '../signing/sign-proposal.js'
import { admissionKeysOf, assertClassIsKnown } from '../trust/keystore.js'
import { readTrustAfter, readTrust } from '../trust/read-trust.js'

interface Options extends WriteOptions, KeystoreOptions {
  readonly all?: true
  readonly class?: string
  readonly group?: readonly string[]
  readonly expires: number
  readonly keys: string
  readonly out?: string
  /** Files with signed key rotations that will be published before the new certificates. */
  readonly after?: readonly string[]
  readonly yes?: true
}

const renewWithinMs = 30 * 86_400_000

export function addAdmit(member: Command): void {
  const command = member
    .command('admit')
    .argument('[peers...]', 'peers as instar status shows them, or their ids')
    .summary('admit peers, or renew their certificates')
    .description(
      'Admits peers, so that they take part in upgrade decisions. The command signs a certificate for each peer, using an admission key. The local peer delivers each certificate as soon as the recipient is connected. Use this command to admit peers that joined without an invitation, and to renew certificates before they expire. A certificate is valid for at most 90 days. With --all, the command renews all certificates that expire within 30 days or came from an invitation, but skips peers that have been silent for 30 days. If several keys must sign, the command writes the certificates to files for the next signer (see instar proposal sign). A rotation of the admission keys invalidates all certificates. Before you publish a rotation, sign new certificates with --all --after <rotation>.'
    )
    .addOption(
      new Option('--all', 'renew all certificates that expire within 30 days or came from an invitation').conflicts([
        'class',
        'group'
      ])
    )
    .option('--class <name>', 'the class that the peers may run (default: the class that each peer announces)')
    .option('--group <name>', 'a replica group that the peers may join; may be repeated (default: as before)', collect)
    .duration('--expires <duration>', 'how long the certificates are valid, at most 90d', '90d')
    .requiredOption('--keys <dir>', 'the keystore with an admission key')
    .option(
      '-o, --out <path>',
      'save the certificates instead of delivering them; a file for one certificate, a folder for several'
    )
    .option(
      '--after <proposal>',
      'with --all: act as if this signed key rotation were already published; may be repeated',
      collect
    )
    .option('-y, --yes', 'with --all: sign without asking for confirmation')
    .examples(
      'instar member admit …vnc6iDEp --keys ./keys',
      'instar member admit --all --keys ./keys',
      'instar member admit 12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp --group north --out peer.json --keys ./keys'
    )
    .run(async (io, names: readonly string[], options: Options) => {
      if (names.length > 0 ? options.all === true : options.all !== true)
        throw new InstarError('BadInput', 'Name the peers to admit, or give --all.')
      if (options.after !== undefined && options.out === undefined)
        throw new InstarError(
          'BadInput',
          'Peers reject these certificates until the rotation is published: write them to files with --out.'
        )
      await admit(names, options, io)
    })
  addDryRunOption(addKeystoreOptions(command))
}

async function admit(names: readonly string[], options: Options, io: Io): Promise<void> {
  const { all = false, after = [], out, expires } = options
  const { status, trust, trusted } = await withPeer(options, io, async client => ({
    status: await client.wholeStatus(),
    trust: await readTrust(client, io.now()),
    trusted: await readTrustAfter(client, after, io)
  }))
  const admittees = all
    ? showDue(options, status, io)
    : namedAdmittees(await resolveForSigning(names, status, io), options, status)
  if (admittees.length === 0) return
  for (const name of new Set(admittees.map(each => each.class))) assertClassIsKnown(name, trust.upgrades)
  const keys = await admissionKeysOf(options, trusted, io)
  if (keys.signers.length < keys.threshold && out === undefined)
    throw new InstarError(
      'BadInput',
      `A certificate needs signatures of ${keys.threshold} admission keys, and this keystore has ${keys.signers.length}: write the certificates to files with --out <path>. The next signer adds a signature with instar proposal sign.`
    )
  if (options.dryRun === true) {
    for (const each of admittees)
      io.result({ dryRun: true, ...each }, () => `Dry run: would admit ${admittanceWords(each, expires)}.`)
    return
  }
  if (all) await askToSign(options, io)
  const issue = { admittees, keys, network: trust.network, lifeMs: expires }
  if (out === undefined) await issueToPeers(issue, options, io)
  else await issueToFiles(issue, { path: out, isFolder: all || admittees.length > 1 }, io)
}

function showDue({ after }: Options, status: Parameters<typeof dueAdmittees>[0], io: Io): readonly Admittee[] {
  const { due, silent } = dueAdmittees(status, after === undefined ? renewWithinMs : Infinity, io.now())
  if (due.length > 0) {
    const rows = due.map(each => [io.names.withId(each.peer), each.class, each.groups.join(', '), each.until ?? 'none'])
    io.line(io.table(['PEER', 'CLASS', 'GROUPS', 'CERTIFICATE ENDS'], rows))
  }
  if (silent.length > 0)
    io.line(
      `Not renewed, because they have been silent for 30 days: ${silent.map(shortPeer).join(', ')}. To renew them nevertheless, name them.`
    )
  if (due.length === 0)
    io.result(
      { admitted: 0 },
      () => `No certificate expires within ${durationWords(renewWithinMs)}: nothing was signed.`
    )
  return due
}
