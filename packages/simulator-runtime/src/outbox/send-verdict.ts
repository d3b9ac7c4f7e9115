import { CallError, isImplementationError, isRetryable } from '@instar/formats'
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
  // The command has ended with a redirect.
  if (thrown.detail.executed === 'yes') return 'delivered'
  const isDisallowedForNow = thrown.code === 'Disallowed' && mayBeFixedByCodeChange(thrown)
  // The call has failed in code that the receiver may still replace. If the call has certainly had no effect, park it until the receiver's
  // trial ends. If an earlier attempt may have run, retry with the same sequence number instead, until the receiver returns the outcome
  // that it has stored for that number.
  if (!isDisallowedForNow && mayBeFixedByCodeChange(thrown))
    return !maybeRan || thrown.detail.isStored === true ? 'park' : 'retry'
  const isTemporary = isRetryable(thrown.code) || thrown.code === 'DeadlineExceeded' || isDisallowedForNow
  // The receiver has stored this temporary error as the outcome for the call's sequence number. So a retry with the same number would only
  // get the same error again.
  if (isTemporary && thrown.detail.isStored === true) return thrown.detail.executed === 'no' ? 'renumber' : 'lost'
  // If the call has certainly not run, clear its sequence number until the next attempt. After a restart, the sender must assume that any
  // call with a number may have run. It would have to abandon such a call if the receiver had evicted the session meanwhile.
  const later = maybeRan || thrown.detail.executed === 'unknown' ? 'retry' : 'renumber'
  if (isRetryable(thrown.code) || isDisallowedForNow) return later
  const final = thrown.detail.executed === 'unknown' ? 'retryOnce' : 'refused'
  switch (thrown.code) {
    case 'SessionLost':
      return maybeRan ? 'lost' : 'renumber'
    case 'AnswerTooOld':
      // Of this error's possible reasons, only `answerTooLarge` proves that the call has taken effect. The other reasons mean that the call
      // was interrupted or rolled back, or that its outcome is unknown.
      return thrown.detail.reason === responseTooLargeReason ? 'delivered' : 'lost'
    case 'NotAdmitted':
      // Retry, because the sender's certificate may have expired and may soon be renewed. But do not retry if the receiver has stored the
      // error in the session. The receiver has then accepted this call, and the error comes from a nested call that the receiver made.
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
 * Whether to postpone a call's expiry, because the receiver has rejected the call for a temporary reason. These reasons are a ban, a
 * missing certificate, a version that the receiver does not serve yet, and a failure in code that the receiver has not committed.
 *
 * Without the postponement, an attacker could make other callers' calls expire. The attacker would only have to get the sender banned by
 * making it forward a harmful input, or to delay the receiver's upgrade.
 * @param wasTried whether the receiver may have started the call. If so, a ban does not postpone the expiry. The call itself may have
 *   caused the ban, and would block the calls behind it forever.
 * @param isInTheWay whether the call comes from a version that the sender has abandoned, and also blocks newer calls or an almost full
 *   outbox. If so, the call does not wait longer for the receiver to serve that version, which may never happen.
 */
export function shouldPostponeCallExpiry(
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
 * Whether the call has failed in code that the receiver may still replace, so that a later attempt could succeed. There are two cases.
 *
 * - A new error qualifies if it has a retry time, with which the receiver marks such failures.
 * - An error that the receiver has stored in the session qualifies if the call has certainly had no effect. It needs no retry time, because
 *   the failing code may have been replaced since the error was stored.
 */
function mayBeFixedByCodeChange({ code, detail: { executed, retryAfterMs, isStored } }: CallError): boolean {
  return isImplementationError(code) && (isStored === true ? executed === 'no' : retryAfterMs !== undefined)
}
