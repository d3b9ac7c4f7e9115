import type { OperatorAction } from '@instar/node/control'

interface ActionSelection {
  /** The risky action whose button the operator has clicked. */
  readonly chosen: OperatorAction | undefined
  readonly choose: (action: OperatorAction | undefined) => void
  readonly perform: (action: OperatorAction) => void
}

/** The dialog in which the operator confirms a risky action. */
export interface ConfirmationDialog {
  readonly action: OperatorAction
  /** The buttons of the dialog. The first one has the focus. */
  readonly answers: ReadonlyArray<{ readonly text: string; readonly value: string; readonly look?: string }>
  /** Receives the `value` of the clicked button, or an empty string after the Escape key. */
  readonly onClose: (value: string) => void
}

/**
 * Returns a button for each action that the peer offers, and the confirmation dialog if one is open. A risky action runs only after its
 * confirmation.
 */
export function buildActionControls(actions: readonly OperatorAction[], { chosen, choose, perform }: ActionSelection) {
  const buttons = actions.map(action => ({
    text: action.isRisky ? `${action.label}…` : action.label,
    title: action.effect,
    // Ignore the second click of a double click, because it would hit the button that has replaced this one.
    onClick: ({ detail }: { detail: number }) => detail < 2 && (action.isRisky ? choose : perform)(action)
  }))
  // Close the dialog when the peer no longer offers the action. Otherwise a late click on "Upgrade anyway" would turn off the health checks
  // of a trial that has begun meanwhile. The dialog also closes if a new rehearsal finds a different loss of data, because the action's
  // `chainId` then changes (R28).
  const action = actions.find(each => each.label === chosen?.label && each.body.chainId === chosen.body.chainId)
  const question: ConfirmationDialog | undefined = action && {
    action,
    answers: [
      { text: 'Cancel', value: '' },
      { text: action.label, value: 'yes', look: 'primary' }
    ],
    onClose: value => {
      choose(undefined)
      if (value === 'yes') perform(action)
    }
  }
  return { buttons, question }
}
