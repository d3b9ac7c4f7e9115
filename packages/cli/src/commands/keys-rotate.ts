import { resolve } from 'node:path'
import { InstarError, omitUndefined } from '@instar/formats'
import type {
  ExportedKey,
  MetadataRole,
  Proposal,
  ProposalInit,
  RoleKeyChange,
  TrustState
} from '@instar/signer/internal'
import { InvalidArgumentError } from 'commander'
import { readInputFile } from '../files.js'
import type { CliCommand } from '../command.js'
import type { Io } from '../io.js'
import { parseKeyRole } from '../options/keystore.js'
import { addProposalOptions, type ProposalOptions } from '../options/proposal.js'
import { collectOptionValues } from '../options/values.js'
import { writeProposalForSigners } from '../signing/sign-and-publish.js'

interface Options extends ProposalOptions {
  readonly role?: MetadataRole
  readonly add?: readonly string[]
  readonly remove?: readonly string[]
  readonly threshold?: readonly KeyRoleThreshold[]
}

export function addKeysRotateCommand(keys: CliCommand): void {
  const command = keys
    .command('rotate')
    .summary('propose to change the keys or the threshold of a role')
    .description(
      'Writes a proposal that adds or removes keys, or changes how many of them must sign. The command exits with 5, because the proposal needs signatures. Use it when a signer joins or leaves, or when a key is lost or stolen. A change to the role "root", "targets", "snapshot" or "timestamp" must be signed with the root keys. A change to the role "halt" or "admission" must be signed with the targets keys. Removing a key may invalidate documents that were signed with that key. The proposal lists these documents, and they must be signed again. Thresholds of 3 of 4, 4 of 5 and 4 of 6 tolerate one dishonest key holder; 2 of 3 does not.'
    )
    .option('--role <role>', 'the role to change (default: the role of the added or removed key)', parseKeyRole)
    .option(
      '--add <file>',
      'add the public key in this file (from instar keys export); may be repeated',
      collectOptionValues
    )
    .option('--remove <key>', 'remove the key with this id (at least 8 digits); may be repeated', collectOptionValues)
    .option('--threshold <role=n>', 'how many keys of a role must sign; may be repeated', collectThreshold)
    .examples(
      'instar keys rotate --remove 3fa9c1d2 --add alice.json',
      'instar keys rotate --role targets --add bob.json --add carol.json --add dave.json --threshold targets=3 -o authors.json'
    )
    .run(async (io, options: Options) =>
      writeProposalForSigners(init => proposeKeyRotation(init, options, io), options, io)
    )
  addProposalOptions(command, 'rotation.json')
}

async function proposeKeyRotation(init: ProposalInit, options: Options, io: Io): Promise<Proposal> {
  const { createProposal } = await import('@instar/signer/internal')
  const changes = await collectRoleChanges(options, init.trusted, io)
  const roles = Object.keys(changes) as MetadataRole[]
  const delegated = roles.filter(role => role === 'halt' || role === 'admission')
  if (roles.length === 0)
    throw new InstarError('BadInput', 'Nothing would change: give --add, --remove or --threshold.')
  if (delegated.length > 0 && delegated.length < roles.length)
    throw new InstarError(
      'BadInput',
      `The keys of ${roles.join(', ')} are listed in two documents. Create a first proposal without ${delegated.join(' and ')}, and then a second one for ${delegated.join(' and ')} with --after.`
    )
  return delegated.length > 0
    ? createProposal('targets', { roles: changes }, init)
    : createProposal('root', { roles: changes, decisions: [] }, init)
}

type KeyRoleChanges = Readonly<Partial<Record<MetadataRole, RoleKeyChange>>>

/** Returns the keys to add and remove, and the new threshold, for each role that changes. @throws InstarError BadInput */
async function collectRoleChanges(options: Options, trusted: TrustState, io: Io): Promise<KeyRoleChanges> {
  const { authorizedKeyIds, metadataRoles } = await import('@instar/signer/internal')
  const added = (await Promise.all((options.add ?? []).map(file => readExportedKeys(resolve(io.cwd, file))))).flat()
  const roles = options.role === undefined ? metadataRoles : [options.role]
  const other = options.threshold?.find(each => !roles.includes(each.role))?.role
  if (other !== undefined)
    throw new InstarError(
      'BadInput',
      `--threshold for ${other} has no effect with another --role: leave out one of them.`
    )
  const all = new Set(roles.flatMap(role => authorizedKeyIds(trusted, role)))
  const remove = (options.remove ?? []).map(digits => resolveKeyIdPrefix(digits, all))
  const changes = roles.map((role): readonly [MetadataRole, RoleKeyChange] => {
    const held = authorizedKeyIds(trusted, role)
    const threshold = options.threshold?.find(each => each.role === role)?.threshold
    // Skip keys that the role already has.
    const add = added
      .filter(each => (options.role ?? each.role) === role && !held.includes(each.key.keyId))
      .map(each => each.key)
    return [role, { add, remove: remove.filter(each => held.includes(each)), ...omitUndefined({ threshold }) }]
  })
  return Object.fromEntries(
    changes.filter(([, { add, remove, threshold }]) => add.length + remove.length > 0 || threshold !== undefined)
  )
}

/** Returns the key id that starts with the given prefix. @throws InstarError BadInput if no key or several keys match */
function resolveKeyIdPrefix(digits: string, all: ReadonlySet<string>): string {
  const [found, other] = [...all].filter(each => digits.length >= 8 && each.startsWith(digits.toLowerCase()))
  if (found !== undefined && other === undefined) return found
  throw new InstarError(
    'BadInput',
    `${digits} ${other === undefined ? 'matches no key of this network' : 'matches several keys'}: give at least 8 digits of a key id from instar network show.`
  )
}

/** Reads the output of `instar keys export`, which has one key per line. */
async function readExportedKeys(path: string): Promise<readonly ExportedKey[]> {
  const { parseExportedKey } = await import('@instar/signer/internal')
  const text = (await readInputFile(path)).toString()
  const lines = text.split('\n').filter(line => line.trim() !== '')
  if (lines.length === 0) throw new InstarError('BadInput', `${path} contains no key.`)
  return lines.map(parseExportedKey)
}

interface KeyRoleThreshold {
  readonly role: MetadataRole
  readonly threshold: number
}

/**
 * Parses an option such as `targets=2`, which means that two keys of the role `targets` must sign. The user can repeat the option.
 *
 * @throws InvalidArgumentError
 */
function collectThreshold(text: string, before: readonly KeyRoleThreshold[] = []): readonly KeyRoleThreshold[] {
  const [, role = '', count = ''] = /^([a-z]+)=(\d{1,2})$/.exec(text) ?? []
  if (count === '') throw new InvalidArgumentError('A threshold has the form targets=2.')
  return [...before, { role: parseKeyRole(role), threshold: Number(count) }]
}
