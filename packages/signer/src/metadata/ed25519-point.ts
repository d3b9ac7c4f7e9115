const digits = /^[0-9a-f]{64}$/

/** The prime p of the curve's field. A key encodes its coordinate y, which is below p, and one bit for the sign of x. */
const p = 2n ** 255n - 19n

/** The y coordinates of the points of order 1, 2, 4 and 8. If a key is one of these points, anyone can forge its signatures. */
const order8 = 0x05fc536d880238b13933c6d305acdfd5f098eff289f4c345b027b2c28f95e826n
const smallOrder = new Set([0n, 1n, p - 1n, order8, p - order8])

/**
 * Whether a text is a safe Ed25519 key: 64 hexadecimal digits, canonically encoded, and not a weak key that allows forgery. Points that are
 * off the curve pass this check, but can never verify a signature.
 */
export function isSafeEd25519Key(text: string): boolean {
  if (!digits.test(text)) return false
  const y = BigInt(`0x${Buffer.from(text, 'hex').reverse().toString('hex')}`) & (2n ** 255n - 1n)
  // Require y < p, because y and y + p encode the same point. If both were accepted, one key would have two ids.
  return y < p && !smallOrder.has(y)
}
