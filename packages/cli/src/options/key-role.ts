import { InvalidArgumentError } from 'commander'
import type { MetadataRole, Scheme } from '@instar/signer'

/**
 * All key roles, in the order in which a keystore lists them. The signer package has the same list, but loading that package would slow
 * down the help.
 */
const roles: Readonly<Record<MetadataRole, string>> = {
  root: 'authorizes the keys of the other roles',
  targets: 'signs upgrades; held by the authors',
  snapshot: 'signs the list of the current trust documents (online key)',
  timestamp: 'confirms regularly that the trust documents are current (online key)',
  halt: 'halts and resumes versions',
  admission: 'admits and revokes peers'
}
const schemes: Readonly<Record<Scheme, true>> = { ed25519: true, 'ecdsa-sha2-nistp256': true }

export const roleWords = Object.entries(roles)
  .map(([role, words]) => `  ${role.padEnd(11)}${words}`)
  .join('\n')

export function parseRole(text: string): MetadataRole {
  if (Object.hasOwn(roles, text)) return text as MetadataRole
  throw new InvalidArgumentError(`The role must be one of ${Object.keys(roles).join(', ')}.`)
}

export function collectRole(text: string, before: readonly MetadataRole[] = []): readonly MetadataRole[] {
  return [...before, parseRole(text)]
}

export function parseScheme(text: string): Scheme {
  if (Object.hasOwn(schemes, text)) return text as Scheme
  throw new InvalidArgumentError(`The scheme must be one of ${Object.keys(schemes).join(', ')}.`)
}
