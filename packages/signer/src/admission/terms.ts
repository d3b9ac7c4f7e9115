import { randomBytes } from 'node:crypto'
import { accept, InstarError, reject, type Verdict } from '@instar/formats'
import * as z from 'zod'
import { formatTufTime } from '../authoring/document-bodies.js'
import type { JsonObject } from '../metadata/canonical-json.js'
import type { AdmissionType } from './envelope.js'

/** The maximum time for which an invitation can admit new peers (§5). */
export const invitationLifetimeMaxMs = 90 * 86_400_000
/** The maximum duration of a membership that expires. This limit ensures that every expiry date has a four-digit year. */
const membershipLifetimeMaxMs = 36_500 * 86_400_000
/** The tolerated clock skew between a signer and a verifying peer. New certificates are backdated by this amount. */
export const clockToleranceMs = 10 * 60_000

/** What a certificate or invitation grants: a class, groups, and a period of validity. */
export interface AdmissionTerms {
  readonly class: string
  readonly groups: readonly string[]
  readonly notBeforeMs: number
  /** When the certificate or invitation expires. Infinity for a certificate that is valid until it is revoked. */
  readonly expiresMs: number
  /** A random number of 32 hexadecimal digits. It identifies the certificate or invitation when it is revoked. */
  readonly serial: string
}

/** What a new certificate or invitation grants, and for how long. */
export interface AdmissionTermsInit {
  readonly network: string
  readonly class: string
  readonly groups?: readonly string[]
  readonly nowMs: number
  /** How long the certificate or invitation is valid. A certificate can be valid for `Infinity`. */
  readonly lifeMs: number
  readonly serial?: string
}

const timeSchema = z
  .string()
  .regex(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/)
  .refine(text => !Number.isNaN(Date.parse(text)))
const classNamePattern = /^[A-Za-z][A-Za-z0-9._-]{0,63}$/
const groupNamePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

/** The schema for the duration of a membership that expires. */
export const lifetimeMsSchema = z.int().min(1000).max(membershipLifetimeMaxMs)

export const admissionTermsFields = {
  format: z.literal(1),
  network: z.string(),
  class: z.string().regex(classNamePattern),
  groups: z.array(z.string().regex(groupNamePattern)).max(16),
  notBefore: timeSchema,
  expires: timeSchema.optional(),
  serial: z.string().regex(/^[0-9a-f]{32}$/)
}

/** Checks the period of validity in the parsed fields of a certificate or invitation, and converts the fields to `AdmissionTerms`. */
export function toAdmissionTerms(read: z.infer<z.ZodObject<typeof admissionTermsFields>>): Verdict<AdmissionTerms> {
  const notBeforeMs = Date.parse(read.notBefore)
  const expiresMs = read.expires === undefined ? Infinity : Date.parse(read.expires)
  if (expiresMs <= notBeforeMs) return reject('NotACertificate', 'it ends before it begins')
  return accept({ class: read.class, groups: read.groups, notBeforeMs, expiresMs, serial: read.serial })
}

/** Builds the fields that certificates and invitations have in common. @throws InstarError BadInput */
export function buildAdmissionTermsBody(
  type: AdmissionType,
  init: AdmissionTermsInit
): JsonObject & { readonly notBefore: string } {
  const { network, lifeMs, nowMs } = init
  assertValidLifetime(lifeMs)
  const body = {
    _type: type,
    format: 1,
    network,
    class: init.class,
    groups: [...new Set(init.groups ?? [])].sort(),
    notBefore: formatTufTime(nowMs - clockToleranceMs),
    ...(lifeMs !== Infinity && { expires: formatTufTime(nowMs + lifeMs) }),
    serial: init.serial ?? randomBytes(16).toString('hex')
  }
  const parsed = z.looseObject(admissionTermsFields).safeParse(body)
  if (parsed.success) return body
  throw new InstarError('BadInput', `The terms of this admission are not valid: ${formatZodIssues(parsed.error)}.`)
}

/**
 * Checks the lifetime of a certificate or invitation.
 * @throws InstarError BadInput if the lifetime is neither Infinity nor between one second and 100 years
 */
export function assertValidLifetime(lifeMs: number): void {
  if (lifeMs !== Infinity && !lifetimeMsSchema.safeParse(lifeMs).success)
    throw new InstarError(
      'BadInput',
      'A limited admission can last from one second to 100 years: choose a time in that range.'
    )
}

export function formatZodIssues(error: z.ZodError): string {
  return error.issues
    .map(({ path, message }) => `${path.join('.')}: ${message}`)
    .join('; ')
    .slice(0, 300)
}
