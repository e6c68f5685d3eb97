/** The fields of the forms for import and export. */
import { type ReactNode, useId } from "react";
import { FIELD_LABELS } from "./page-words.ts";

/** The form values, keyed by CLI flag. An empty field is an omitted flag. */
export type FieldValues = Readonly<Record<string, string | undefined>>;
export type FilledForm = { readonly values: FieldValues; readonly change: (name: string, value: string) => void };

type TransferFieldProps = {
  readonly form: FilledForm;
  readonly name: string;
  /** The label of the field; by default the label that stands for its flag. */
  readonly label?: string;
  readonly hint?: string;
  /** Describes the default that applies if the field is empty. */
  readonly otherwise?: string | undefined;
  /** The allowed values. */
  readonly choices?: readonly string[];
  /** Autocomplete values. */
  readonly offers?: readonly string[];
};

export function TransferField({ form, name, label, hint, otherwise, choices, offers }: TransferFieldProps): ReactNode {
  const id = useId();
  const labels: FieldValues = FIELD_LABELS;
  const shared = {
    id,
    value: form.values[name] ?? "",
    "aria-describedby": hint === undefined ? undefined : `${id}-hint`,
    onChange: ({ target }: { readonly target: { readonly value: string } }) => {
      form.change(name, target.value);
    },
  };
  return (
    <div className="tw-field tw-transfer__field">
      <label htmlFor={id}>{label ?? labels[name]}</label>
      {choices === undefined ? (
        <input
          {...shared}
          placeholder={otherwise}
          list={offers && `${id}-offers`}
          autoComplete="off"
          spellCheck={false}
          maxLength={1_024}
        />
      ) : (
        <select {...shared}>
          {otherwise !== undefined && <option value="">{otherwise}</option>}
          {choices.map((choice) => (
            <option key={choice}>{choice}</option>
          ))}
        </select>
      )}
      {offers && (
        <datalist id={`${id}-offers`}>
          {offers.map((offer) => (
            <option key={offer} value={offer} />
          ))}
        </datalist>
      )}
      {hint !== undefined && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

type TransferRadiosProps = {
  readonly form: FilledForm;
  readonly name: string;
  readonly legend: string;
  readonly options: readonly (readonly [value: string, label: string, description: string])[];
};

export function TransferRadios({ form, name, legend, options }: TransferRadiosProps): ReactNode {
  return (
    <fieldset className="tw-transfer__radios">
      <legend>{legend}</legend>
      {options.map(([value, says, means]) => (
        <label key={value} className="tw-choice">
          <input
            type="radio"
            name={name}
            checked={form.values[name] === value}
            onChange={() => {
              form.change(name, value);
            }}
          />
          <span>
            <b>{says}</b>. {means}
          </span>
        </label>
      ))}
    </fieldset>
  );
}

type FileFieldProps = {
  readonly label: string;
  readonly hint: string;
  readonly takesSeveral?: boolean;
  readonly onChoose: (files: readonly File[]) => void;
};

export function FileField({ label, hint, takesSeveral = false, onChoose }: FileFieldProps): ReactNode {
  const id = useId();
  return (
    <div className="tw-field tw-transfer__field">
      <label htmlFor={id}>{label}</label>
      <input
        id={id}
        type="file"
        multiple={takesSeveral}
        aria-describedby={`${id}-hint`}
        onChange={({ target }) => {
          onChoose([...(target.files ?? [])]);
        }}
      />
      <small id={`${id}-hint`}>{hint}</small>
    </div>
  );
}

/** The fields for the pod that holds a volume while it is copied. */
export function PodFields({ form }: { readonly form: FilledForm }): ReactNode {
  return (
    <div className="tw-form__pair">
      <TransferField form={form} name="image" otherwise="the operator's" hint="For the pod that opens the volume." />
      <TransferField form={form} name="pull-secret" hint="If that pod's image is in a private registry." />
    </div>
  );
}

/** The fields of these names that are not empty. */
export function listGiven<Name extends string>(
  values: FieldValues,
  names: readonly Name[],
): Partial<Record<Name, string>> {
  const entries = names.map((name) => [name, values[name]?.trim() ?? ""]);
  return Object.fromEntries(entries.filter(([, value]) => value !== "")) as Partial<Record<Name, string>>;
}
