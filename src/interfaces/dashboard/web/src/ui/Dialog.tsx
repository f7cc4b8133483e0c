import { Modal, type ModalProps } from '@mantine/core'
import { useFocusReturn } from './focus'

/** A dialog that is open while it is mounted. */
export function Dialog(props: Pick<ModalProps, 'title' | 'size' | 'onClose' | 'children'>) {
  useFocusReturn()
  return <Modal opened {...props} />
}
