import { expect, it } from 'vitest'
import { kindsOf, patternsOf } from './kinds'

const KNOWN = ['rollout.started', 'rollout.paused', 'data_loss', 'data_loss.ended']

it.each([[['*']], [['rollout.*', 'data_loss']], [['rollout.paused', 'data_loss.*']], [[]]])(
  'the patterns %j survive the form',
  (patterns) => expect(patternsOf(kindsOf(patterns, KNOWN), KNOWN)).toEqual(patterns),
)
