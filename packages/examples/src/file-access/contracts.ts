import { command, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'

export const everyone = 'everyone'
const file = z.string().min(1).max(200)
const user = z
  .string()
  .min(1)
  .max(100)
  .refine(name => name !== everyone, `${everyone} is reserved and cannot be a user`)

const access = z.object({ read: z.boolean(), write: z.boolean() })
export type AccessRights = z.infer<typeof access>
export const noAccess: AccessRights = { read: false, write: false }

const mode = z.object({ owner: access, world: access })
export type Mode = z.infer<typeof mode>
export const defaultMode: Mode = { owner: { read: true, write: true }, world: { read: true, write: false } }

/** An access control list: the rights of each user by name, and those of `everyone`. */
const acl = z.record(z.string().min(1).max(100), access)
export type Acl = z.infer<typeof acl>

/**
 * Version 1 of reference example B in docs/internals/rules.md: each file has permission bits for its owner and for all other users. Only
 * the owner's bits apply to the owner.
 */
export const filePermissions = defineContract('FilePermissions', {
  /** Creates a file. If it already exists, nothing changes. */
  create: command(z.tuple([file, user]), z.void()),
  remove: command(z.tuple([file]), z.void()),
  chmod: command(z.tuple([file, mode]), z.void()),
  mode: query(z.tuple([file]), z.object({ owner: z.string(), mode })),
  mayRead: query(z.tuple([file, user]), z.boolean()),
  mayWrite: query(z.tuple([file, user]), z.boolean())
})

/**
 * Version 2 of reference example B: each file has an access control list. Users have the rights of their own entry, and also those of
 * `everyone`. An entry never takes rights away.
 */
export const fileAccess = defineContract('FileAccess', {
  create: command(z.tuple([file, user]), z.void()),
  remove: command(z.tuple([file]), z.void()),
  /** Replaces the whole access control list of a file. */
  setAcl: command(z.tuple([file, acl]), z.void()),
  getAcl: query(z.tuple([file]), z.object({ owner: z.string(), acl })),
  mayRead: query(z.tuple([file, user]), z.boolean()),
  mayWrite: query(z.tuple([file, user]), z.boolean())
})
