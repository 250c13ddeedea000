import type { ComponentChildren, JSX, TargetedSubmitEvent } from "preact";
import type { RbacRequest } from "../../../shared/rbac.ts";
import { type Mutation, useMutation } from "../../lib/use-mutation.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";

export interface RbacMutation extends Omit<Mutation, "send"> {
  /** Resolves to true if the request succeeded. */
  send(request: RbacRequest): Promise<boolean>;
}

export function useRbacMutation(): RbacMutation {
  const sending = useMutation();
  return { ...sending, send: (request) => sending.send("/rbac", request) };
}

export interface RbacDialogProps {
  readonly title: string;
  /** The label of the submit button. */
  readonly label: string;
  readonly children: ComponentChildren;
  toRequest(fields: FormData): RbacRequest;
  onClose(): void;
  onDone(): void;
}

/** A dialog with a form that sends one request. */
export function RbacDialog({ title, label, children, toRequest, onClose, onDone }: RbacDialogProps): JSX.Element {
  const { isBusy, error, send } = useRbacMutation();
  const submit = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    if (await send(toRequest(new FormData(event.currentTarget)))) onDone();
  };
  return (
    <Dialog title={title} onClose={onClose}>
      <form class="stack" onSubmit={(event) => void submit(event)}>
        {children}
        <ErrorNotice error={error} loadedAtMs={0} />
        <button type="submit" class="primary" disabled={isBusy}>
          {label}
        </button>
      </form>
    </Dialog>
  );
}
