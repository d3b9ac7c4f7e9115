import { noServiceClassName } from '@instar/core'
import { classesAtVersion, InstarError, omitUndefined } from '@instar/formats'
import { Option } from 'commander'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { SignaturesNeededError } from '../exit-code.js'
import type { Io } from '../io.js'
import { confirmSigning } from '../options/confirm.js'
import { addDryRunOption, type DryRunOptions } from '../options/global.js'
import { addKeystoreOptions, type KeystoreCommandOptions } from '../options/keystore.js'
import { collectOptionValues, parseDuration } from '../options/values.js'
import { resolvePeerIdsForSigning } from '../control/resolve-peer.js'
import {
  describeCertificateRecipient,
  formatCertificateRecipientsTable,
  isDueForRenewal,
  issueCertificatesToFiles,
  issueCertificatesToPeers,
  resolveCertificateRecipients,
  selectMembersByCertificate
} from '../signing/certificates.js'
import { publishAdmissionChange } from '../signing/sign-and-publish.js'
import { assertClassIsKnown, loadAdmissionKeys } from '../trust/keystore.js'
import { fetchVerifiedTrust, predictTrustAfterProposals, withCompleteExclusionList } from '../trust/fetch-trust.js'

interface Options extends DryRunOptions, KeystoreCommandOptions {
  readonly all?: true
  readonly support?: true
  readonly class?: string
  readonly group?: readonly string[]
  readonly expires?: number
  readonly out?: string
  /** Files with signed key rotations that will be published before the new certificates. */
  readonly after?: readonly string[]
  readonly yes?: true
}

export function addAdmitCommand(member: CliCommand): void {
  const command = member
    .command('admit')
    .argument('[peers...]', 'peers as instar status shows them, or their ids')
    .summary('admit peers, or renew their certificates')
    .description(
      'Admits peers, so that they take part in upgrade decisions. The command signs a certificate for each peer, using an admission key. The local peer delivers each certificate as soon as the recipient is connected. Use this command to admit peers that joined without an invitation, or to change their groups. A peer is a member until it is revoked, unless you give --expires. With --all, the command replaces all certificates that came from an invitation, have expired, or expire within 400 days. If several keys must sign, the command writes the certificates to files for the next signer (see instar proposal sign). A rotation of the admission keys invalidates all certificates. Before you publish a rotation, sign new certificates with --all --after <rotation>.'
    )
    .addOption(
      new Option('--all', 'replace all certificates that came from an invitation or expire within 400 days').conflicts([
        'class',
        'group'
      ])
    )
    .option('--class <name>', 'the class that the peers may run (default: the class that each peer announces)')
    .option(
      '--group <name>',
      'a replica group that the peers may join; may be repeated (default: as before)',
      collectOptionValues
    )
    .option('--expires <duration>', 'how long the peers are members, or never (default: as before, or never)', text =>
      text === 'never' ? Infinity : parseDuration(text)
    )
    .option(
      '--support',
      'instead of a certificate: make these peers support members, which may read the output that other members share, and their names in a private network'
    )
    .notWith('--support', ['--all', '--class', '--group', '--expires', '--after'])
    .keysOption('the keystore with an admission key')
    .option(
      '-o, --out <path>',
      'save the certificates instead of delivering them; a file for one certificate, a folder for several'
    )
    .option(
      '--after <proposal>',
      'with --all: act as if this signed key rotation were already published; may be repeated',
      collectOptionValues
    )
    .yesOption()
    .examples(
      'instar member admit …vnc6iDEp --keys ./keys',
      'instar member admit --all --keys ./keys',
      'instar member admit helpdesk --support --keys ./keys',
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
      await (options.support === true ? addSupportMembers : admitPeers)(names, options, io)
    })
  addDryRunOption(addKeystoreOptions(command))
}

/** How long the command waits for the new list of support members to reach other peers. */
const supportWaitMs = 10_000

async function addSupportMembers(names: readonly string[], options: Options, io: Io): Promise<void> {
  const status = await withControlClient(options, io, client => client.wholeStatus())
  const peers = await resolvePeerIdsForSigning(names, status, io)
  const known = [{ peer: status.peer, admitted: status.admission.admitted }, ...status.peers]
  const stranger = peers.find(peer => !known.some(each => each.peer === peer && each.admitted))
  if (stranger !== undefined)
    throw new InstarError('BadInput', `${stranger} is not a member: admit it first, without --support.`)
  await publishAdmissionChange(
    () => ({ mark: peers }),
    { ...options, out: options.out ?? 'support.json', wait: supportWaitMs },
    io
  )
}

async function admitPeers(names: readonly string[], options: Options, io: Io): Promise<void> {
  const { all = false, after = [], out, expires } = options
  const { status, trust, trusted } = await withControlClient(options, io, async client => ({
    status: await withCompleteExclusionList(await client.wholeStatus(), client),
    trust: await fetchVerifiedTrust(client, io.now()),
    trusted: await predictTrustAfterProposals(client, after, io)
  }))
  const classes = [...classesAtVersion(trust.log, trust.log.length).keys()]
  const chosen = all
    ? selectMembersByCertificate(
        status,
        each => after.length > 0 || each.invitation !== undefined || isDueForRenewal(each.expires, io.now())
      )
    : resolveCertificateRecipients(await resolvePeerIdsForSigning(names, status, io), options, status, classes)
  if (chosen.length === 0) {
    io.result({ admitted: 0 }, () => 'No certificate needs renewal: nothing was signed.')
    return
  }
  if (all) io.line(formatCertificateRecipientsTable(chosen, io))
  const admittees = chosen.map(each => ({ ...each, ...omitUndefined({ lifeMs: expires }) }))
  for (const { peer, certificate } of [{ peer: status.peer, ...status.admission }, ...status.peers]) {
    const isLonger = expires !== undefined && Date.parse(certificate?.expires ?? '9999') > io.now() + expires
    if (certificate !== undefined && isLonger && chosen.some(each => each.peer === peer))
      io.err(
        `Warning: ${peer} keeps using its certificate, which lasts longer, until you run instar member revoke ${certificate.serial}.`
      )
  }
  for (const name of new Set(admittees.map(each => each.class)))
    if (name !== noServiceClassName) assertClassIsKnown(name, trust.log)
  const keys = await loadAdmissionKeys(options, trusted, io)
  if (keys.signers.length < keys.threshold && out === undefined)
    throw new SignaturesNeededError(
      `A certificate needs signatures of ${keys.threshold} admission keys, and this keystore has ${keys.signers.length}: write the certificates to files with --out <path>. The next signer adds a signature with instar proposal sign.`
    )
  if (options.dryRun === true) {
    for (const each of admittees)
      io.result({ dryRun: true, ...each }, () => `Dry run: would admit ${describeCertificateRecipient(each)}.`)
    return
  }
  if (all) await confirmSigning(options, io)
  const issue = { admittees, keys, network: trust.network }
  if (out === undefined) await issueCertificatesToPeers(issue, options, io)
  else await issueCertificatesToFiles(issue, { path: out, isFolder: all || admittees.length > 1 }, io)
}
