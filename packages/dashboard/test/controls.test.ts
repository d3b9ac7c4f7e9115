import type { OperatorAction } from '@instar/node/control'
import { expect, it } from 'vitest'
import { buildActionControls } from '../src/page/controls.js'

const hold = { label: 'Hold', effect: 'It waits.', isRisky: false, path: '/v1/hold', body: {} }
const rollBack = { label: 'Roll back', effect: 'It loses writes.', isRisky: true, path: '/v1/roll-back', body: {} }

/** Clicks one of the two buttons. `render` returns the controls afterwards. */
function click(text: string, clicksCount = 1) {
  const sent: string[] = []
  let chosen: OperatorAction | undefined
  const render = (actions = [hold, rollBack]) =>
    buildActionControls(actions, {
      chosen,
      choose: action => (chosen = action),
      perform: ({ path }) => sent.push(path)
    })
  const button = render().buttons.find(each => each.text === text)
  expect(button).toBeDefined()
  for (let detail = 1; detail <= clicksCount; detail++) button?.onClick({ detail })
  return { sent, render }
}

it.each([1, 2])('a harmless action runs once after %i clicks, without a question', clicksCount => {
  const { sent, render } = click('Hold', clicksCount)
  expect(sent).toEqual(['/v1/hold'])
  expect(render().question).toBeUndefined()
})

it('a risky action asks first, with the focus on Cancel', () => {
  const { sent, render } = click('Roll back…')
  expect(sent).toEqual([])
  expect(render().question).toMatchObject({ action: rollBack, answers: [{ text: 'Cancel' }, { text: 'Roll back' }] })
})

it.each([
  ['Roll back', ['/v1/roll-back']],
  ['Cancel', []],
  ['Escape', []]
])('%s ends the question, and sends %j', (pressed, expected) => {
  const { sent, render } = click('Roll back…')
  const { question } = render()
  question?.onClose(question.answers.find(each => each.text === pressed)?.value ?? '')
  expect(sent).toEqual(expected)
  expect(render().question).toBeUndefined()
})

it('the question lasts only while the peer offers the action', () => {
  const { render } = click('Roll back…')
  expect(render([{ ...rollBack }]).question).toBeDefined()
  expect(render([{ ...rollBack, body: { chainId: 'another' } }]).question).toBeUndefined()
  expect(render([hold])).toMatchObject({ buttons: [{ text: 'Hold', title: 'It waits.' }], question: undefined })
})
