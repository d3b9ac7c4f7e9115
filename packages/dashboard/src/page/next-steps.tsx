import type { OperatorAction, RollOut } from '@instar/node/control'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { requestControlApi, useNetwork } from './api.js'
import { buildActionControls, type ConfirmationDialog } from './controls.js'
import {
  Badge,
  Card,
  CopyableCommand,
  DefinitionList,
  PeerLink,
  TextWithInlineCommands,
  UntrustedText
} from './elements.js'

/** Shows what people can do about a version: buttons for this peer, and commands for the whole network. */
export function NextSteps({ rollOut }: { rollOut: RollOut }) {
  const { status, nameOf, withNames } = useNetwork()
  const { peers, commands, outcome, version } = rollOut
  const own = peers.find(each => each.peer === status.peer)
  const { title, approval } = status.versions.find(each => each.version === version) ?? {}
  const isStuck = outcome === 'paused' || outcome === 'stopped'
  const here = own && (
    <Card key="here" title="This peer" aside={<Badge state={own.state} />}>
      <p>
        <PeerLink peer={own.peer} /> runs version {own.running}.
      </p>
      {own.detail !== undefined && (
        <p class="muted sentence">
          {own.state === 'waiting' ? (
            <TextWithInlineCommands text={withNames(own.detail)} />
          ) : (
            <UntrustedText text={own.detail} />
          )}
        </p>
      )}
      {status.limits?.map(({ group, limit, membersCount, down }) => (
        <p class="muted">
          In {group === undefined ? 'its cluster' : `group ${group}`}, {limit} of {membersCount} may be down. Down now:{' '}
          {down.map(nameOf).join(', ') || 'none'}.
        </p>
      ))}
      {approval && (
        <DefinitionList
          of={{
            Title: title,
            Notes: approval.notes !== '' && <span class="notes">{approval.notes}</span>,
            Includes: approval.includes,
            'Skips version': approval.skips?.join(', '),
            Loss: approval.loss,
            Warnings: approval.warnings?.join(' '),
            Pause: approval.pause,
            Rollback: approval.back
          }}
        />
      )}
      <Actions key={version} rollOut={rollOut} />
    </Card>
  )
  const everywhere = commands.length > 0 && (
    <Card key="everywhere" title={isStuck ? 'What to do next' : 'Whole network'}>
      {commands.map(({ purpose, command }) => (
        <div key={command}>
          <h3>{purpose}</h3>
          <CopyableCommand command={command} />
        </div>
      ))}
      <p class="muted small">Run {commands.length === 1 ? 'this' : 'one of these'} where the signing keys are.</p>
    </Card>
  )
  return <div class="stack">{isStuck ? [everywhere, here] : [here, everywhere]}</div>
}

function Actions({ rollOut: { actions, version } }: { rollOut: RollOut }) {
  const [chosen, choose] = useState<OperatorAction>()
  const [error, setError] = useState('')
  const perform = ({ path, body }: OperatorAction): void => {
    setError('')
    requestControlApi(path, body).catch((thrown: unknown) => setError((thrown as Error).message))
  }
  const { buttons, question } = buildActionControls(actions, { chosen, choose, perform })
  useLayoutEffect(() => {
    if (question === undefined) choose(undefined)
  })
  return (
    <>
      <div class="controls">
        {buttons.map(({ text, ...button }) => (
          <button key={text} {...button}>
            {text}
          </button>
        ))}
      </div>
      {error !== '' && (
        <p class="banner failed" role="alert">
          <TextWithInlineCommands text={error} />
        </p>
      )}
      {question && <Confirmation {...question} version={version} />}
    </>
  )
}

function Confirmation({ action, answers, onClose, version }: ConfirmationDialog & { version: number }) {
  const { status, nameOf } = useNetwork()
  const dialog = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => dialog.current?.showModal(), [])
  return (
    <dialog
      ref={dialog}
      class="card"
      aria-labelledby="question"
      onClose={event => onClose(event.currentTarget.returnValue)}
    >
      <h2 id="question">
        {action.label}: version {version} at {nameOf(status.peer)}
      </h2>
      <p>{action.effect}</p>
      <div class="controls pager">
        {answers.map(({ text, value, look }) => (
          <button class={look} onClick={() => dialog.current?.close(value)}>
            {text}
          </button>
        ))}
      </div>
    </dialog>
  )
}
