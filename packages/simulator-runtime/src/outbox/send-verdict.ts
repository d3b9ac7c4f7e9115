import { CallError, isImplementationError, isRetryable } from '@instar/core'
import { responseTooLargeReason } from '../sessions/session-records.js'

/**
 * What happens with a call after an attempt to send it:
 *
 * - `delivered`: the call has run once
 * - `refused`: the call has not run and never will
 * - `retry`: send it again with the same number
 * - `retryOnce`: send it again with the same number, but only once, because the call itself may make the receiver fail
 * - `renumber`: the call has not run. Send it later with a new number.
 * - `park`: the call has not run, and has failed in code that the receiver may replace. Send it again when that code is committed or gone.
 * - `lost`: it is impossible to find out whether the call has run, so it must not be sent again (§12)
 */
export type SendVerdict = 'delivered' | 'refused' | 'retry' | 'retryOnce' | 'renumber' | 'park' | 'lost'

/**
 * Decides what to do with a queued call after a failed attempt to send it.
 * @param maybeRan whether this attempt or an earlier one may have run
 */
export function classifySendError(thrown: unknown, maybeRan: boolean): SendVerdict {
  if (!(thrown instanceof CallError)) return 'retry'
  const isDisallowedForNow = thrown.code === 'Disallowed' && mayBeFixedByCodeChange(thrown)
  // Park the call only if it has certainly not run. If an earlier attempt may have run, retry with the same sequence number, until the
  // receiver returns the error that it has stored for that number.
  if (!isDisallowedForNow && mayBeFixedByCodeChange(thrown))
    return !maybeRan || thrown.detail.isStored === true ? 'park' : 'retry'
  const isTemporary = isRetryable(thrown.code) || thrown.code === 'DeadlineExceeded' || isDisallowedForNow
  // The receiver has stored a temporary error, so every retry with this sequence number would get the same error.
  if (isTemporary && thrown.detail.isStored === true) return thrown.detail.executed === 'no' ? 'renumber' : 'lost'
  // If the call has certainly not run, clear its sequence number while it waits. After a restart, the sender must assume that a numbered
  // call may have run. It would then have to give the call up if the receiver had evicted the session.
  const later = maybeRan || thrown.detail.executed === 'unknown' ? 'retry' : 'renumber'
  if (isRetryable(thrown.code) || isDisallowedForNow) return later
  const final = thrown.detail.executed === 'unknown' ? 'retryOnce' : 'refused'
  switch (thrown.code) {
    case 'SessionLost':
      return maybeRan ? 'lost' : 'renumber'
    case 'AnswerTooOld':
      // Only `answerTooLarge` proves that the call has taken effect. For the other reasons, the call was interrupted or rolled back, or its
      // outcome is unknown.
      return thrown.detail.reason === responseTooLargeReason ? 'delivered' : 'lost'
    case 'NotAdmitted':
      // The sender's certificate may have expired, so retry until it is renewed. But if the receiver has stored this error, it comes from a
      // call that the receiver itself made.
      return thrown.detail.isStored === true ? final : later
    case 'MethodBanned':
      // The receiver has temporarily banned this caller from the method because of an earlier call. Retry, because the ban will expire.
      return later
    case 'DeadlineExceeded':
      // The receiver may have stored this timeout under the current sequence number, so use a new one. Exception: if the call may have run,
      // keep the number, so that it cannot run twice.
      return later
    case 'Retired':
    case 'Superseded':
    case 'UnknownVersion':
    case 'UnknownClass':
    case 'Diverged':
      // The receiver has refused this attempt without running it. But an earlier attempt may have run.
      return maybeRan ? 'lost' : 'refused'
    default:
      return final
  }
}

/**
 * Whether the receiver rejects a call for a temporary reason: a ban, a missing certificate, a version that it does not serve yet, or code
 * that it has not committed. Such a call expires much later. Otherwise an attacker could make other callers' calls expire, by making the
 * sender forward a harmful input, or by delaying the receiver's upgrade.
 * @param wasTried whether the receiver may have started the call. Such a call may have caused the ban. It must expire, or it would block
 *   the calls behind it forever.
 * @param isInTheWay whether the sender has rolled back or unloaded the code that queued the call, and newer calls wait behind it or the
 *   outbox is almost full. The receiver may never get that version, so the call must expire too.
 */
export function isDeferredByReceiver(
  thrown: unknown,
  { wasTried, isInTheWay }: { readonly wasTried: boolean; readonly isInTheWay: boolean }
): boolean {
  if (!(thrown instanceof CallError)) return false
  if (thrown.code === 'NotAdmitted') return true
  if (thrown.code === 'NotYet') return !isInTheWay
  if (thrown.code === 'Disallowed' && isInTheWay) return false
  return thrown.code === 'MethodBanned' ? !wasTried : mayBeFixedByCodeChange(thrown)
}

/**
 * Whether the call has failed in code that the receiver may replace, so that a later attempt could succeed. The receiver marks such an
 * error with a retry time. A stored error also qualifies, because its code may already have been replaced, but only if the call has
 * certainly had no effect.
 */
function mayBeFixedByCodeChange({ code, detail: { executed, retryAfterMs, isStored } }: CallError): boolean {
  return isImplementationError(code) && (isStored === true ? executed === 'no' : retryAfterMs !== undefined)
}
