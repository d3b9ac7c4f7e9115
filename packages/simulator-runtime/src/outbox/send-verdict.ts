import { CallError, isImplementationError, isRetryable } from '@instar/core'
import { responseTooLargeReason } from '../sessions/session-records.js'

/**
 * What happens with a call after an attempt to send it:
 *
 * - `delivered`: the call has run once
 * - `refused`: the call has not run and never will
 * - `retry`: send it again with the same sequence number
 * - `retryOnce`: send it again with the same number, but only once, because the call itself may make the receiver fail
 * - `renumber`: the call has not run. Send it later with a new number.
 * - `park`: the call has had no effect, and has failed in a version that the receiver has not committed. Send it again when the receiver
 *   commits or removes that version.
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
  // Park the call (hold it until the receiver's trial ends) only if it has certainly not run. If an earlier attempt may have run, retry
  // with the same sequence number. The retries continue until the receiver returns the error that it has stored for that number.
  if (!isDisallowedForNow && mayBeFixedByCodeChange(thrown))
    return !maybeRan || thrown.detail.isStored === true ? 'park' : 'retry'
  const isTemporary = isRetryable(thrown.code) || thrown.code === 'DeadlineExceeded' || isDisallowedForNow
  // The receiver has stored this temporary error as the outcome for the call's sequence number. So a retry with the same number would only
  // get the same error again.
  if (isTemporary && thrown.detail.isStored === true) return thrown.detail.executed === 'no' ? 'renumber' : 'lost'
  // If the call has certainly not run, clear its sequence number while it waits. If the call kept its number, a restarted sender would have
  // to assume that it may have run. The sender would then have to abandon the call if the receiver had evicted the session meanwhile.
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
      // The sender's certificate may have expired, so retry until it is renewed. A stored error is different: the receiver then did run
      // this call, and a further call that the receiver made was not admitted. Such an error is final.
      return thrown.detail.isStored === true ? final : later
    case 'MethodBanned':
      // The receiver has temporarily banned this caller from the method because of an earlier call. Retry, because the ban will expire.
      return later
    case 'DeadlineExceeded':
      // The receiver may have stored this timeout as the outcome for the current sequence number, so retry with a new number. But if the
      // call may have run, keep the number, so that the call cannot run twice.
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
 * Whether the receiver has rejected a call for a temporary reason. Such reasons are a ban, a missing certificate, a version that the
 * receiver does not serve yet, and a failure in code that the receiver has not committed. The expiry of such a call is postponed. Otherwise
 * an attacker could make the calls of other callers expire, by making the sender forward a harmful input, or by delaying the receiver's
 * upgrade.
 * @param wasTried whether the receiver may have started the call. If so, the call itself may have caused the ban. It must then expire
 *   normally, or it would block the calls behind it forever.
 * @param isInTheWay true if two conditions hold. First, the sender has rolled back or unloaded the version that queued the call. Second,
 *   newer calls wait behind the call, or the outbox is almost full. The receiver may never get that version, so such a call must also
 *   expire normally.
 */
export function shouldRejectionDelayExpiry(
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
 * Whether the call has failed in code that the receiver may still replace, so that a later attempt could succeed. The receiver marks such
 * an error with a retry time. An error that the receiver has stored in the session needs no retry time, because the failing code may have
 * been replaced since. But a stored error qualifies only if the call has certainly had no effect.
 */
function mayBeFixedByCodeChange({ code, detail: { executed, retryAfterMs, isStored } }: CallError): boolean {
  return isImplementationError(code) && (isStored === true ? executed === 'no' : retryAfterMs !== undefined)
}
