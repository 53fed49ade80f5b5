//! Generates a client and a server for each gRPC service. They have the names and methods of tonic's, and leave the work to the
//! crate `grpc`.

use proc_macro2::{Ident, TokenStream};
use prost_build::{Method, Service, ServiceGenerator};
use quote::{format_ident, quote};
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Stubs {
    /// Types that implement `Payload` already.
    payloads: BTreeSet<String>,
}

impl ServiceGenerator for Stubs {
    fn generate(&mut self, service: Service, output: &mut String) {
        let mut code = client(&service);
        code.extend(server(&service));
        for method in &service.methods {
            for name in [&method.input_type, &method.output_type] {
                if self.payloads.insert(name.clone()) {
                    code.extend(payload(&ident(name)));
                }
            }
        }
        output.push_str(&format!("{code}\n"));
    }
}

fn ident(name: &str) -> Ident {
    format_ident!("{name}")
}

fn full_name(service: &Service) -> String {
    format!("{}.{}", service.package, service.proto_name)
}

fn path(service: &Service, method: &Method) -> String {
    format!("/{}/{}", full_name(service), method.proto_name)
}

fn payload(name: &Ident) -> TokenStream {
    quote! {
        impl grpc::Payload for #name {
            fn write(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) {
                prost::Message::encode(self, buffer).expect("the buffer grows as needed");
            }

            fn read(bytes: bytes::Bytes) -> Result<Self, prost::DecodeError> {
                prost::Message::decode(bytes)
            }
        }
    }
}

fn client(service: &Service) -> TokenStream {
    let module = format_ident!("{}_client", service.name.to_lowercase());
    let name = format_ident!("{}Client", service.name);
    let methods = service
        .methods
        .iter()
        .map(|method| client_method(service, method));
    quote! {
        pub mod #module {
            use grpc::client::*;

            #[derive(Clone, Debug)]
            pub struct #name(Client);

            impl #name {
                pub fn new(transport: impl Transport) -> Self {
                    Self(transport.into_client())
                }

                #[must_use]
                pub fn max_decoding_message_size(self, limit: usize) -> Self {
                    Self(self.0.max_decoding_message_size(limit))
                }

                #[must_use]
                pub fn max_encoding_message_size(self, limit: usize) -> Self {
                    Self(self.0.max_encoding_message_size(limit))
                }

                #(#methods)*
            }
        }
    }
}

fn client_method(service: &Service, method: &Method) -> TokenStream {
    let name = ident(&method.name);
    let path = path(service, method);
    let input = ident(&method.input_type);
    let output = ident(&method.output_type);
    let comments = &method.comments.leading;

    let mut request = quote!(tonic::IntoRequest<super::#input>);
    let mut send = quote!(send_one(request.into_request()));
    if method.client_streaming {
        request = quote!(tonic::IntoStreamingRequest<Message = super::#input>);
        send = quote!(send_stream(request.into_streaming_request()));
    }
    let mut reply = quote!(super::#output);
    let mut receive = quote!(receive_one);
    if method.server_streaming {
        reply = quote!(grpc::Streaming<#reply>);
        receive = quote!(receive_stream);
    }
    quote! {
        #(#[doc = #comments])*
        pub fn #name(&mut self, request: impl #request) -> Call<'_, #reply> {
            self.0.#receive(#path, #send)
        }
    }
}

fn server(service: &Service) -> TokenStream {
    let module = format_ident!("{}_server", service.name.to_lowercase());
    let name = format_ident!("{}Server", service.name);
    let trait_name = ident(&service.name);
    let full_name = full_name(service);
    let methods = service.methods.iter().map(trait_method);
    let routes = service.methods.iter().map(|method| route(service, method));
    quote! {
        pub mod #module {
            use grpc::server::*;
            use tonic::{Request, Response, Status};

            #[tonic::async_trait]
            pub trait #trait_name: Send + Sync + 'static {
                #(#methods)*
            }

            #[derive(Clone)]
            pub struct #name;

            impl tonic::server::NamedService for #name {
                const NAME: &'static str = #full_name;
            }

            impl #name {
                pub fn new(service: impl #trait_name) -> Server<Self> {
                    let service = std::sync::Arc::new(service);
                    Server::new(move |path, requests| {
                        let service = service.clone();
                        match path {
                            #(#routes)*
                            _ => unknown_method(),
                        }
                    })
                }
            }
        }
    }
}

fn trait_method(method: &Method) -> TokenStream {
    let name = ident(&method.name);
    let input = ident(&method.input_type);
    let output = ident(&method.output_type);
    let request = if method.client_streaming {
        quote!(Request<grpc::Streaming<super::#input>>)
    } else {
        quote!(Request<super::#input>)
    };
    if !method.server_streaming {
        return quote! {
            async fn #name(&self, request: #request) -> Result<Response<super::#output>, Status>;
        };
    }
    let stream = format_ident!("{}Stream", method.proto_name);
    quote! {
        type #stream: tonic::codegen::tokio_stream::Stream<Item = Result<super::#output, Status>> + Send + 'static;

        async fn #name(&self, request: #request) -> Result<Response<Self::#stream>, Status>;
    }
}

fn route(service: &Service, method: &Method) -> TokenStream {
    let name = ident(&method.name);
    let path = path(service, method);
    let request = if method.client_streaming {
        quote!(receive_stream(requests))
    } else {
        quote!(receive_one(requests).await?)
    };
    let send = if method.server_streaming {
        quote!(send_stream)
    } else {
        quote!(send_one)
    };
    quote! {
        #path => Box::pin(async move { Ok(#send(service.#name(#request).await?)) }),
    }
}
