import * as z from 'zod'

/** Fields that several signed documents share. */
export const hexDigest = z.string().regex(/^[0-9a-f]{64}$/)
export const chainIdPrefix = z.string().regex(/^[0-9a-f]{16}$/)
export const className = z.string().regex(/^[A-Za-z][A-Za-z0-9._-]{0,63}$/)
export const versionNumber = z.int().min(1).max(1_000_000)
export const isoTime = z.iso.datetime()
export const groupName = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/)
/** The id of a peer in base58, as libp2p prints it. */
export const peerIdText = z.string().regex(/^[1-9A-HJ-NP-Za-km-z]{32,128}$/)

const dayMs = 86_400_000

/** A duration in milliseconds, from 0 up to the given number of days. */
export const durationUpTo = (days: number) =>
  z
    .int()
    .min(0)
    .max(days * dayMs)
